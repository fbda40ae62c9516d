# A stack without `compose: true`. The new defaults change only the container of its database.
x-skep:
  backup: {to: offsite, schedule: "${NIGHTLY}"}

services:
  web:
    image: example/shop:1
    volumes: [uploads:/uploads]
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy: {endpoint_mode: dnsrr}

  migrate:
    image: example/shop:1
    command: "true"
    deploy: {endpoint_mode: dnsrr, restart_policy: {condition: none}}

  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: [data:/var/lib/postgresql/data]
    deploy: {endpoint_mode: dnsrr}
    x-skep: {database: postgres}

secrets:
  password: {file: ../../secrets/db-password.age}
volumes:
  data:
  uploads:
