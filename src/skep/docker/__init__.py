"""The Docker Engine client, which implements `ports.Engine`.

An *endpoint* is the address of an engine, such as `unix://…`, `tcp://…` or `ssh://…`. A call passes three layers:

1. `engine.py` has `DockerEngine`, with a method for each operation. It takes further methods from `objects.py`
   (configs and secrets), `lookups.py` (registries), `held_images.py`, `logs.py` and `exec.py`.
2. `connection.py` sends the request. It negotiates the API version, and limits time, size and concurrency.
3. `endpoints.py` opens the sockets, with `tls.py`, or with `tunnels.py` for ssh and `docker exec`.

`decode.py` turns responses into the model's types, and error responses into the error that tells the caller what
to do next. Right before each request other than a GET, the connection calls its *fence*: a function that raises
if this server no longer leads.

A *classic* manager belongs to the standalone Swarm that preceded Swarm mode. It looks like one engine, and differs
in details. `data_volumes.py` stands in for configs and secrets on plain Engines, and `node_image.py` builds images
without a registry. `exports.py`, `push_receiver.py` and `archive_check.py` get builds out of an engine.

Read `engine.py` first, and then `connection.py`.
"""
