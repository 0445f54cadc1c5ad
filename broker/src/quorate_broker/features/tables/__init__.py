"""Topics as Iceberg tables.

The command `quorate-broker tables` is a client of the brokers, and the only user of pyiceberg and
pyarrow. The brokers keep each table's pointer and its writer's report in the topic `_tables`:

    topic -> writer -> object store <- query engine
               |                            |
               +-> `client` -> brokers <----+  (the read-only REST catalog in `catalog`)

The topic settings `table.*` are defined with all others, outside this package. Read next: `shapes`.
"""
