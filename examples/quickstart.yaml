# A Swarm of one manager and two workers, with five replicas of a web server.
#
#   skep apply -f examples/quickstart.yaml --wait
#
# Change a number and apply again: skep changes only what differs. Preview it with `skep plan -f …`.

# A group of machines. Managers need LogicalIDs, because their addresses must not change. With
# instance-docker, a machine is a container that runs a Docker Engine, and its logical ID is its address.
ID: managers
Properties:
  Allocation: {LogicalIDs: ["10.20.0.10"]}
  Instance:
    Plugin: instance-docker
    Properties:
      Network: {Name: skep, Subnet: 10.20.0.0/24}
      Memory: 1GiB
  Flavor:
    Plugin: flavor-swarm            # the first manager initialises the Swarm; the other machines join it
    Properties: {Type: manager}
  Images: [skep/web:1]              # copied from this host's engine into each machine: no registry needed
---
# Workers are interchangeable, so they need only a Size. To scale, change it or run `skep group scale workers 3`.
ID: workers
Properties:
  Allocation: {Size: 2}
  Instance:
    Plugin: instance-docker
    Properties:
      Network: {Name: skep, Subnet: 10.20.0.0/24}
      Memory: 1GiB
  Flavor:
    Plugin: flavor-swarm
    Properties: {Type: worker}
  Images: [skep/web:1]
---
# A workload: five containers of one image, as a Swarm service. It starts when the Swarm is ready.
Name: web
Image: skep/web:1
Count: 5
Ports:
  # Each container gets a free port on its node, so several containers can share a node.
  # For the same port on all nodes, use Swarm's routing mesh (needs IPVS): {Target: 8080, Published: 80}.
  - {Target: 8080, Mode: host}
HealthCheck:
  # Runs inside the container. After three failures in a row, the container is replaced.
  Test: wget -q -O /dev/null http://127.0.0.1:8080/
  Interval: 2s
