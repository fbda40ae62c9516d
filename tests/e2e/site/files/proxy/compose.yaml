services:
  traefik:
    image: traefik:3
    command:
      - --entryPoints.web.address=:80
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.network=proxy_default
      - --providers.swarm.refreshSeconds=1
      - --global.checkNewVersion=false
    ports: [{target: 80, published: 80, mode: host}]
    volumes: [/var/run/docker.sock:/var/run/docker.sock:ro]
    deploy:
      endpoint_mode: dnsrr
      placement: {constraints: [node.hostname==host1]}
