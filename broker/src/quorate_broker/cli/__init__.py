"""The commands: `quorate` administers a cluster, and `quorate-broker` runs and inspects a node.

`main` runs `quorate`: `grammar` defines its arguments, `connection` reaches the cluster, and
`commands` does the work. `quorate_broker.__main__` parses the arguments of `quorate-broker`.
"""
