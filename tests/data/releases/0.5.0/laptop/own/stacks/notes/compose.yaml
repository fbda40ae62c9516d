x-skep:
  compose: true
  backup: {to: second, before_release: without-stop}
services:
  web:
    build: {context: ../../../notes, args: {RELEASE: "1"}}
    stop_grace_period: 1s
    deploy: {endpoint_mode: dnsrr}
    labels: {password: "${PASSWORD}"}
    volumes: [./uploads:/uploads, ./app.ini:/etc/app.ini:ro, ../../secrets/password.age:/etc/password:ro]
  db:
    image: postgres:17
    deploy: {endpoint_mode: dnsrr}
    environment: {POSTGRES_DB: notes, POSTGRES_PASSWORD: "${PASSWORD}"}
    volumes: [./db:/var/lib/postgresql/data]
    x-skep: {database: postgres}
