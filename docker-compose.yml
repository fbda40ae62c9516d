# Runs the Swarm cluster state manager (docs/plugins/state-manager.md). Replace 203.0.113.13:3376 with your manager's address.
# Build the image with `scripts/image --uid UID`, where UID owns the keys in /etc/docker.
services:
  swarm-cluster-state-manager:
    image: skep/swarm-cluster-state-manager
    volumes:
      - /etc/docker:/etc/docker:ro
      - state:/var/lib/skep
    command: |
      --addr=0.0.0.0:2476
      --swarm-manager="tcp://203.0.113.13:3376"
      --tlscacert="/etc/docker/ca.pem"
      --tlscert="/etc/docker/server.pem"
      --tlskey="/etc/docker/server-key.pem"
    external_links:
      - swarm-agent-master
    ports:
      - "2476:2476"
    read_only: true
    tmpfs: /tmp

volumes:
  state:
