"""The programs of Kafka's images that health checks and init containers call.

They accept Kafka's options and print its format. An unknown option is an error. Read next:
`__main__`.
"""
