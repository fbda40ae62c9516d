"""Watches the domains of services, and keeps their visitors waiting through a release.

A *proxy* is a running task that publishes the port of HTTPS. A *probe* asks for a service's domains through DNS and
through each proxy. A *hold* is a temporary route, on which requests wait while their service has no container.

Read `urls.py` first, which sends the probes. `histories.py` stores their past results. `requests.py` counts the
requests of visitors, with the readings of `proxy_counters.py`. `held_requests.py` begins and ends the holds. All of
them find the proxies through `proxies.py`, and `connections.py` tests a port from inside them. The decisions are in
`planner/domains/`, `planner/requests/` and `planner/held_requests/`.
"""
