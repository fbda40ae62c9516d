# backups.yaml or sets.yaml adds the volumes to this file.
# db and uploads publish a port only so that the test can see when they are down.
# The health checks have many retries, so that a busy test machine gets no container replaced.
x-server: &server
  healthcheck: {test: "wget -q -O /dev/null http://127.0.0.1:8080/", interval: 2s, retries: 15}

services:
  web:
    <<: *server
    image: example/shop:${RELEASE}
    secrets: [password]
    depends_on:
      db: {condition: service_healthy}
    deploy:
      replicas: 3
      endpoint_mode: dnsrr
    x-skep: {domain: "${DOMAIN}", port: 8080, ca_file: ca.pem}

  uploads:  # a router by hand takes one path of the same domain
    <<: *server
    image: example/shop:1
    networks: [default, proxy]
    volumes: [uploads:/uploads]
    ports: [{target: 8080, published: 8080, mode: host}]
    deploy:
      endpoint_mode: dnsrr
      labels:
        traefik.enable: "true"
        traefik.http.routers.uploads.rule: Host(`${DOMAIN}`) && PathPrefix(`/cgi-bin/uploads`)
        traefik.http.services.uploads.loadbalancer.server.port: "8080"

  db:
    image: postgres:17
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    configs: [{source: schema, target: /docker-entrypoint-initdb.d/schema.sql}]
    volumes: [data:/var/lib/postgresql/data]
    ports: [{target: 5432, published: 5432, mode: host}]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 2s, retries: 15, start_period: 3m}
    deploy: {endpoint_mode: dnsrr}

  report:
    image: example/shop:${RELEASE}
    command: [report]
    secrets: [password]
    deploy: {replicas: 0, endpoint_mode: dnsrr, restart_policy: {condition: none}}
    x-skep: {schedule: "@every 30s"}

networks:
  proxy: {external: true}
configs:
  schema: {file: schema.sql}
secrets:
  password: {file: ../../secrets/db-password.age}
