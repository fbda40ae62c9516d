"""Decides about *holds*, on which requests wait in the proxies while a release replaces their service.

A service whose volume two containers must not share has to stop before its successor starts. Traefik drops the
service's router in that *blackout*. A hold is a second router with a higher priority, which outlasts it. It connects
to the service's name in Docker's DNS, and repeats a connection that fails until the successor listens. It never
repeats a request that it has begun to send. skep's probes skip it, so that they still judge the release.

Read `routers.py` first, which writes the hold's Swarm service. `obstacles.py` says when a release needs a hold, and
when it must not get one. `progress.py` says when a hold ends. `controller/domains/held_requests.py` carries that out.
`notes.py` tells the reader of a plan what to expect.
"""
