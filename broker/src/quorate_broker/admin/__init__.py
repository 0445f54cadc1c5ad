"""The broker's HTTP Admin API, which the Kubernetes operator and administration tools use.

Paths and fields are those of Redpanda's Admin API, so that Redpanda's tools work. `view` is the
interface to the node, and `shapes` converts its data to JSON. Each subject has a module with its
routes, such as `brokers`, `partitions` or `topics`, and `app` collects them. `openapi` generates
the OpenAPI document from those routes. `metrics` is the Prometheus endpoint, and
`flanking_registry` holds the state behind /v1/flanking. Read next: `view`, then `app`.
"""
