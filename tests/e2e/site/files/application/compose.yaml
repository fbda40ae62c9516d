# The services with data publish a port only so that a test can see when they are down.
# The health checks are rare once they have passed, because each costs the test machine a run of runc.
x-skep: {backup: offsite}

x-code: &code
  build: ../../../shop
  secrets: [password]
x-healthcheck: &healthcheck {test: "wget -q -O /dev/null http://127.0.0.1:8080/", interval: 15s, start_period: 3m, start_interval: 1s}

services:
  web:
    <<: *code
    volumes: [uploads:/uploads]
    ports: [{target: 8080, mode: host}]  # without a number, since two containers share the host in a release
    healthcheck: *healthcheck
    depends_on:
      migrate: {condition: service_completed_successfully}
      redis: {condition: service_started}
    deploy: {endpoint_mode: dnsrr, update_config: {order: start-first}}
    x-skep: {domain: shop.example.test, port: 8080, ca_file: ca.pem}

  api:
    <<: *code
    healthcheck: *healthcheck
    depends_on:
      migrate: {condition: service_completed_successfully}
      db: {condition: service_healthy}
    deploy: {replicas: 3, endpoint_mode: dnsrr}
    x-skep: {domain: api.shop.example.test, port: 8080, ca_file: ca.pem}

  migrate:
    <<: *code
    command: [migrate]
    depends_on:
      db: {condition: service_healthy}
    deploy: {mode: replicated-job, endpoint_mode: dnsrr, restart_policy: {condition: none}}

  report:
    <<: *code
    command: [report]
    deploy: {replicas: 0, endpoint_mode: dnsrr, restart_policy: {condition: none}}
    x-skep: {schedule: "@every 30s"}

  db:
    image: postgres:17
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: [data:/var/lib/postgresql/data]
    ports: [{target: 5432, published: 5432, mode: host}]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 15s, start_period: 3m, start_interval: 1s}
    deploy: {endpoint_mode: dnsrr}
    x-skep: {database: postgres}

  redis:
    image: redis:8
    command: [--appendonly, "yes"]
    volumes: [redis:/data]
    ports: [{target: 6379, published: 6379, mode: host}]
    deploy: {endpoint_mode: dnsrr}

volumes:
  data:
  redis:
  uploads:
secrets:
  password: {file: ../../secrets/db-password.age}
