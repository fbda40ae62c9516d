# The hosts, by the addresses that the Swarm uses. After a change, run `skep install`.
# Managers run containers too. Three of them survive the loss of one.
ID: own
Properties:
  Allocation:
    LogicalIDs: [192.0.2.11]
  Instance:
    Plugin: instance-ssh
    Properties:
      User: admin
      Install: distribution  # the source of Docker where it is missing; or docker, or none
  Flavor:
    Plugin: flavor-swarm
    Properties: {Type: manager}
---
ID: workers
Properties:
  Allocation:
    LogicalIDs: [192.0.2.12]
  Instance:
    Plugin: instance-ssh
    Properties:
      User: admin
      Install: distribution  # the source of Docker where it is missing; or docker, or none
  Flavor:
    Plugin: flavor-swarm
    Properties: {Type: worker}
