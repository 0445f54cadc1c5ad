"""The HTTP server of all ports, and the code that the Admin API and the HTTP Proxy share.

`serve` runs an app in the node's event loop, and `authentication` authenticates its clients.
`bodies` reads a request body within limits, `json_text` decodes it, and `paths` normalizes paths.
`json_splitter` finds the values in a body, and in the input of `quorate produce`.
`other_sites` protects the ports from other web sites in a browser.
`admin_client` is the client of the Admin API.
"""

BACKLOG = 512
"""The connections that may wait for an HTTP port to accept them."""
