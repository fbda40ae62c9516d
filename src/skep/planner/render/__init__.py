"""Turns specs into Docker's requests, and compares them with what runs.

To *render* a workload is to build its request. Its *fingerprint* is a hash of the rendered request, which each
service or container carries as a label. *Drift* is a difference between the request and the *live* object, as
Docker reports it.

There is a module for each kind of request. Read `service_spec.py` first: it renders a workload as a Swarm
service. `container_spec.py` renders one as containers for plain Engines, with `data_mounts.py` and
`anonymous_volumes.py`. `stack_service.py` sends a stack's service as Docker would.

`service_adoption.py` and `left_fields.py` keep the fields that skep does not own. `constraints.py` evaluates
placement, and `docker_limits.py` finds what Docker would reject.

A changed request replaces the containers of every user who upgrades skep. So the output for an existing spec
must stay the same. A change needs a new *format* (`service_spec.FORMAT`), which live objects get only when
their spec changes.
"""
