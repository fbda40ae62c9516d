# The cluster prod, on five hosts that you have already. Replace the addresses and the user.
# `skep init prod …` writes such a file as prod/machines.yaml, and `skep install prod` applies it.
#
# With a server of your own, whose user can run `ssh admin@10.0.0.11` without a prompt (see docs/hosts.md):
#
#   skep plan -f examples/own-machines.yaml     # logs in to every host, and reports all faults
#   skep apply -f examples/own-machines.yaml --wait
ID: prod
Properties:
  Allocation:
    LogicalIDs: [10.0.0.11, 10.0.0.12, 10.0.0.13]  # the addresses that the Swarm uses
  Instance:
    Plugin: instance-ssh
    Properties:
      User: admin                           # root, or sudo without a password
      Install: distribution                 # or docker (its own repository), or none
      # Hosts: {10.0.0.11: m1.example.org}  # only where SSH uses another name
  Flavor:
    Plugin: flavor-swarm
    Properties: {Type: manager, NodeLabels: {zone: a}}
---
# With three hosts or one, leave this group out: managers run containers too.
ID: workers
Properties:
  Allocation:
    LogicalIDs: [10.0.0.14, 10.0.0.15]
  Instance:
    Plugin: instance-ssh
    Properties: {User: admin}
  Flavor:
    Plugin: flavor-swarm
    Properties: {Type: worker}
