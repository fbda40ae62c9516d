# A project's own Compose file, as the manual of 0.5.0 teaches it. It has dnsrr, because some kernels lack IPVS.
x-skep: {compose: true, backup: {to: offsite, schedule: "${NIGHTLY}"}}

services:
  web:
    build: ../../../shop
    restart: unless-stopped
    secrets: [password]
    volumes: [./uploads:/uploads]
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy: {endpoint_mode: dnsrr}
    x-skep: {domain: "${DOMAIN}", port: 8080, ca_file: ca.pem}

  migrate:
    image: example/shop:1
    restart: "no"
    command: [sql, "CREATE TABLE IF NOT EXISTS orders (id int PRIMARY KEY)"]
    secrets: [password]
    depends_on:
      db: {condition: service_healthy}
    deploy: {endpoint_mode: dnsrr}

  db:
    image: postgres:17
    restart: unless-stopped
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 5s, start_period: 2m}
    deploy: {endpoint_mode: dnsrr}
    x-skep: {database: postgres}

secrets:
  password: {file: ../../secrets/db-password.age}
volumes:
  data:
