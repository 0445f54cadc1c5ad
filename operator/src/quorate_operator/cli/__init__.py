"""`kubectl quorate`: the kubectl plugin for administrators, which uses kubectl's credentials.

The plugin reads and annotates `BrokerCluster`s, forwards a port to a broker's Admin API, and runs
`quorate` in a broker's container. It makes no decisions: everything that it shows comes from
`.status` or from a broker. Read next: `app.py` for the commands, `views.py` for their output,
`talk.py` and `in_pod.py` for how they reach Kubernetes and the brokers.
"""
