"""Single sign-on with OpenID Connect: the authorization code flow with PKCE (RFC 7636).

    page                         any broker                      provider
    begin ---------------------> URL, state, verifier
    opens the URL ---------------------------------------------> signs the user in
    compares the state <---------------------------------------- code, state
    finish(code, verifier) ----> redeems the code -------------> ID token
    keeps the secret <---------- stores a session in the metadata

The browser tab keeps the state and the verifier, so each step may reach another broker. Start with
`routes`. Only `provider` imports Authlib, and a broker loads it at the first sign-in.
"""
