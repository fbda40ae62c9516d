# Two databases without a dump. The files of one are in the stack's set, and the other has a policy of its own.
x-skep:
  backup: {to: offsite}

x-database: &database
  image: postgres:17
  environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password, PGUSER: postgres}
  secrets: [password]
  healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, retries: 15, start_period: 5m}
  deploy: {endpoint_mode: dnsrr}

services:
  db:
    <<: *database
    volumes: [data:/var/lib/postgresql/data]
  archive:
    <<: *database
    volumes: [archive:/var/lib/postgresql/data]

secrets:
  password: {file: ../../secrets/db-password.age}
volumes:
  data:
  archive: {x-skep: {backup: {to: offsite}}}
