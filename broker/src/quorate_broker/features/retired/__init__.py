"""Lets an administrator list, read and delete what the brokers have set aside in retired/.

A user of Kubernetes cannot reach into a volume, so the Admin API does this work. Any broker takes
a request (`routes`), and passes it to the broker that has the files (`feature`). That broker
decides in `service`, and reads in `files`. `core.log.retired` explains what the folder holds.
"""
