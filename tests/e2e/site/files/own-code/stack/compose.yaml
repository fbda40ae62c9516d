# The constraints keep the data off host3, which loses power, and keep web off host1, which builds.
x-skep: {backup: offsite}

services:
  web:
    build: ../../../shop
    volumes: [./uploads:/uploads, ./app.ini:/etc/app.ini]
    environment: {DB_PASSWORD: "${DB_PASSWORD}"}
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == host2]}}
    x-skep: {domain: shop.example.test, port: 8080, ca_file: ca.pem}

  worker:  # it shows that each node can run its copy
    build: ../../../shop
    deploy: {mode: global, endpoint_mode: dnsrr}

  db:
    image: postgres:17
    volumes: [./db:/var/lib/postgresql/data, ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro]
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD: "${DB_PASSWORD}"}
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == host1]}}
    x-skep: {database: postgres}
