"""Decides about the URLs at which services must answer. `controller/urls.py` sends the requests.

probe: one request to a service's URL.
disruption: a known event that may explain a failure, such as a stopped database or a node that is down.
confirmed: the URL has answered after the proxy had time to read the service's present labels.

Read `watch.py` first. It follows a URL from probe to probe. A failure becomes a problem only once it has lasted
without a disruption that explains it, so one cause sends one alert. `disruptions.py` finds the disruptions,
and `reports.py` words the state and the problems.
"""
