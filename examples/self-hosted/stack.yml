# skep on every manager of a Swarm, with its store in that Swarm. README.md has the commands.
version: "3.9"

services:
  server:
    image: ${SKEP_IMAGE:?name the image of skep}
    command:
      - serve
      - --cluster=swarm=unix:///var/run/docker.sock
      - --store=swarm://swarm
      - --tls-listen=:2476
      - --tls-cert=/run/secrets/cert.pem
      - --tls-key=/run/secrets/key.pem
      - --tls-client-ca=/run/secrets/ca.pem
      - --web-listen=off
    environment:
      SKEP_SERVER_NAME: "{{.Node.Hostname}}"
      SKEP_STATE_DIR: /tmp/skep     # all lasting state is in the store
    user: root                      # the socket's group differs between hosts, and the socket grants root anyway
    cap_drop: [ALL]
    read_only: true
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - {type: tmpfs, target: /tmp}
    secrets: [skep-store-key, cert.pem, key.pem, ca.pem]
    networks: [peers]
    ports:
      - {target: 2476, published: 2476, mode: host}
    healthcheck:
      # Healthy once it has read the store. It stays healthy without a quorum, when the Swarm could not replace it.
      test: skep leader | grep -q ' ago '
      interval: 5s
      start_period: 60s
    deploy:
      mode: global
      placement:
        constraints: [node.role == manager]
      endpoint_mode: dnsrr
      # The Swarm itself carries out updates and rollbacks, so they finish even if no skep runs.
      update_config: {parallelism: 1, monitor: 20s, failure_action: rollback}
      rollback_config: {parallelism: 1}

networks:
  peers:                            # followers reach the leader here

secrets:
  skep-store-key:
    external: true                  # must never change
  # Docker cannot change a secret, so a rescue gives renewed certificates new names with $CERTS.
  cert.pem:
    name: skep_cert.pem${CERTS:-}
    file: certs/server/cert.pem
  key.pem:
    name: skep_key.pem${CERTS:-}
    file: certs/server/key.pem
  ca.pem:
    name: skep_ca.pem${CERTS:-}
    file: certs/server/ca.pem
