"""Decides about the domains and URLs at which services must answer. `controller/domains/urls.py` sends the requests.

target: a domain of a service, or the host of its URL, with the request that tests it.
proxy: a task that publishes the port of HTTPS on one node (`proxies.py`).
probe: the requests to all targets of a service, through DNS and through each proxy.
disruption: a known event that may explain a failure, such as a stopped database or a node that is down.
confirmed: the targets have answered after the proxies had time to read the service's current labels.

Read `targets.py` first, and then `watch.py`, which follows a service from probe to probe. A failure that lasts is a
problem, unless a user, a backup or a round has planned it. `disruptions.py` finds the disruptions. `advice.py` and
`reports.py` word the states and the problems. `listeners.py` finds the replicas that no proxy can reach.
`connections.py` finds a container that does not listen behind its login.
`certificates.py` reads how a proxy gets its certificates, and why an order has failed. `proxy_abilities.py`
reads whether it has the settings for `hold`, `sticky` and `scheme`.
`history.py` keeps each domain's past states, and `annotations.py` words the releases and backups beside them.
"""
