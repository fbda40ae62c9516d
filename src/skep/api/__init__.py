"""The HTTP API, through which the command line and the web page use a control plane.

A request passes these parts in order:

1. A *listener* (`listeners/`) accepts the connection and identifies the client. It records the result in the
   ASGI scope's state: `peer` is the client's name, and `may_change` is true for an admin. The event `stop`
   ends the client's streams and long polls.
2. `access.py` checks the client's role. An admin may use every route, and a viewer only those in a fixed
   list, so a new route starts out closed. `revocations.py` rejects revoked certificates and links.
3. If several servers share a store, `gateway.py` serves the request here or forwards it to the leader,
   over the connections of `peers/`.
4. `app.py` builds the FastAPI application from the routers in `routes/`. `limits.py` bounds the size of a
   body, and `bodies.py` parses it strictly.
5. A route calls the control plane, which returns a *view*: a frozen dataclass of the model. `schemas.py`
   derives the view's JSON and its OpenAPI schema.

Every error becomes a `Problem` (`error_body.py`), with the status that `errors.py` selects.

Read `app.py` first.
"""
