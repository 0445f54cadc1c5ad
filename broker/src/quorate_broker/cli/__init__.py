"""The `quorate` command, and the commands of `quorate-broker` that call the Admin API.

`main` runs `quorate`: `grammar` defines its arguments, `connection` reaches the cluster, and
`commands` does the work. `quorate_broker.__main__` parses the arguments of `quorate-broker`.
"""
