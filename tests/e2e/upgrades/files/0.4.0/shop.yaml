# The shop as the manual of 0.4.0 teaches it: Traefik's labels, and the recipe of tests/data/recipes-0.4.0.
# db and uploads publish a port only so that the test can see when they are down.
x-skep:
  backup: {to: offsite, schedule: "${NIGHTLY}", keep: {daily: 7, weekly: 4}, before_release: true, drill: "${NIGHTLY}"}

x-server: &server
  image: example/shop:1
  networks: [default, proxy]
  healthcheck: {test: "wget -q -O /dev/null http://127.0.0.1:8080/", interval: 2s, retries: 15}

services:
  web:
    <<: *server
    secrets: [password]
    depends_on:
      db: {condition: service_healthy}
    deploy:
      replicas: 2
      endpoint_mode: dnsrr
      update_config: {order: start-first}
      labels:
        traefik.enable: "true"
        traefik.http.routers.web.rule: Host(`${DOMAIN}`)
        traefik.http.services.web.loadbalancer.server.port: "8080"
    x-skep: {url: "https://${DOMAIN}/cgi-bin/orders", ca_file: ca.pem}

  uploads:
    <<: *server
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
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD_FILE: /run/secrets/password, PGUSER: postgres}
    secrets: [password]
    configs: [{source: schema, target: /docker-entrypoint-initdb.d/schema.sql}]
    volumes: [data:/var/lib/postgresql/data]
    ports: [{target: 5432, published: 5432, mode: host}]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, retries: 15, start_period: 5m}
    deploy: {endpoint_mode: dnsrr}
    x-skep:
      dump_of: data
      dump: PGPASSWORD=$$(cat $$POSTGRES_PASSWORD_FILE) pg_dump -h $$SKEP_HOST -Fc shop
      load: |
        export PGHOST=$$SKEP_HOST PGPASSWORD="$$(cat $$POSTGRES_PASSWORD_FILE)"
        dropdb --force shop && pg_restore -d postgres --create --exit-on-error
      verify: |
        export PGHOST=$$SKEP_HOST PGPASSWORD="$$(cat $$POSTGRES_PASSWORD_FILE)"
        [ "$$(psql -d shop -tAc 'select 1 from orders limit 1')" = 1 ]

networks:
  proxy: {external: true}
configs:
  schema: {file: schema.sql}
secrets:
  password: {file: ../../secrets/db-password.age}
volumes:
  data:
  uploads: {x-skep: {backup: {while: running}}}
