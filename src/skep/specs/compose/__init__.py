"""Reads stack files (Compose files) into the Engine API bodies that `docker stack deploy` would send.

The bodies must match Docker's exactly, even in their empty parts. Otherwise Swarm would restart all tasks when a user
switches between the two tools. So this package reproduces Docker's quirks, and warns about them. With `--compose`, it
follows the rules of Docker Compose instead, as it does for an installation's file that asks for them
(`compose_key.py`). It does no I/O: the caller supplies files and variables (`host.py`).

Start at `reader.py`, which runs these steps:

1. `loader.py` takes each file through `yaml_tree.py` (parse), `variables.py` (replace `${NAME}`) and `schema.py`
   (validate). It follows `include` and `extends`, and combines the files with `merge.py` into one project.
   In an installation, `paths.py` then replaces the mounts of `./paths`. `left_out_ports.py` and `swarm_defaults.py`
   adapt a file that was written for Compose. `overrides.py` warns of the mounts that an including file hides.
   A sandbox is read over its original's file, and `sandboxes.py` keeps the two apart.
2. `service.py` builds the body of each service, and `objects.py` those of the networks, configs and secrets.
3. `extension.py` reads skep's own settings, under the key `x-skep`. `domains.py` turns one of them into Docker's.
4. `builds.py` resolves the `build` keys of an installation's services, and supplies their images.
5. `releases.py` adds the defaults for rollbacks, and those that follow from a build.

Four types occur everywhere:

- A `Shape` is a function that validates a YAML node and converts it to its long form (`shapes.py`).
- A `Section` is a validated mapping that knows the `Place` of each key: its file, line and path.
- The `Report` collects all errors and warnings. It also counts the work, and aborts if a file expands too far.
- The `Namespace` gives a network, volume, config or secret its full name on the cluster (`bodies.py`).
"""
