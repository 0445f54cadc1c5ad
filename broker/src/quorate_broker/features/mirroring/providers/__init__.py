"""Obtains the tokens with which a mirror signs in at a hosted source.

A provider's messages may repeat a secret, so errors contain only its error codes. Read next:
`client.tokens`, which calls these modules in a thread.
"""

TIMEOUT_S = 10.0
