"""The dashboard: a web page at /ui/ on the Admin API's port.

    entry     refuses requests of other sites, and separates the dashboard from the Admin API
    app       serves the files in static/, the views and the actions
    views     describe what a user may see; `streams` sends their changes as server-sent events
    actions   describe a change, and then make it
    user      checks permissions, and runs Kafka requests as the signed-in user
    survey    collects figures from all brokers, once for all open pages
    answers   answers the `questions` of the broker that serves a page
    history   records the last hour of the plots, also while no page is open

A broker imports only `entry`, `history` and `questions` until somebody opens the page.
"""
