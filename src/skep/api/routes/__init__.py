"""The API's routes, with one module for each subject. `api/app.py` lists them with their path prefixes.

A module offers functions named `*_router`, which take the parts of the control plane that their routes use.
A route converts the request, calls such a part, and returns its view. Errors are raised, and `api/errors.py`
turns them into responses. A path that ends in `/plan` previews a command without changing anything.

The docstrings of routes and bodies become the descriptions in the OpenAPI document, so they use the JSON names
of fields. A new route is open only to admins, unless `VIEWER_ROUTES` in `api/access.py` lists it.

`cleaning.py` is a small example. `objects.py` and `files.py` have the basic commands.
"""
