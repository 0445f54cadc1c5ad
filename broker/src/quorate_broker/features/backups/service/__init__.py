"""Takes backups of a running cluster, and restores a backup or one of its topics.

A broker imports these modules only when it needs them (`feature`). The broker that gets the request
for a backup runs `service`, `run` and `attempt`. The leaders of the partitions run `participant`
and `uploader`. The founders (the initial brokers of a new cluster) run `restore`. A topic is
restored by `topic_restore` and `topic_builder`. Both kinds of restore use `replica_restore`.
"""
