x-skep:
  compose: true
  backup: {to: second, before_release: auto}
services:
  web:
    build: {context: ../../../notes, args: {RELEASE: "1"}}
    stop_grace_period: 1s
    deploy: {endpoint_mode: dnsrr}
    labels: {password: "${PASSWORD}"}
    volumes:
      - ./uploads:/uploads
      - ./app.ini:/etc/app.ini:ro
      - ./conf.d:/etc/conf.d
      - ../../secrets/password.age:/etc/password:ro
  migrate:
    image: skep/web:1
    entrypoint: [sh, -c, "echo done"]
    restart: "no"
    deploy: {endpoint_mode: dnsrr}
  db:
    image: postgres:17
    deploy: {endpoint_mode: dnsrr}
    environment: {POSTGRES_DB: notes, POSTGRES_PASSWORD: "${PASSWORD}"}
    volumes: [./db:/var/lib/postgresql/data]
    x-skep: {database: postgres}
