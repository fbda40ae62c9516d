"""Decides what `skep doctor` asks of the nodes, and what their answers mean.

checkup: one run of `skep doctor`.
finding: the result of one check for a node, a network or the Swarm, with advice.
probe: a temporary job or service that runs a script on each node. Its log is the node's report, so skep
    needs no SSH. `controller/node_facts/` creates and removes the probes.

Read `requests.py` first. It has the scripts and their services, and `output.py` parses what they print. The
host's files are mounted read-only.

These modules turn reports and listings into findings: `swarm_checks.py` (quorum, nodes, versions),
`node_checks.py` (disks, clocks, certificates), `network_checks.py` (the hosts' own networks), `overlay.py`
(packets between nodes), `subnets.py` (free addresses), `mounts.py` (files in anonymous volumes),
`port_checks.py` (published ports), `firewall_checks.py` (skep's firewall, which is read over SSH) and
`domain_checks.py` (proxies and domains).
`problems.py` turns the findings of scheduled checkups into problems. `lost_images.py` judges the registries' answers.
"""
