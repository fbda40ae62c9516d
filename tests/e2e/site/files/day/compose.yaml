x-skep: {compose: true}

services:
  web:
    build: ../../../shop
    env_file: .env
    environment:
      LOG_LEVEL: ${LOG_LEVEL:-info}
      REFERENCE: ${SMTP_PASSWORD:-}
    healthcheck: {test: "wget -q -O /dev/null http://127.0.0.1:8080/", interval: 15s, start_period: 3m, start_interval: 1s}
    deploy: {endpoint_mode: dnsrr}
    x-skep: {domain: "${DOMAIN}", port: 8080, ca_file: ../../ca.pem}
