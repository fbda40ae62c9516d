# Two domains without data. web has all that is needed to survive a host, and api has the fewest lines.
services:
  web:
    image: example/shop:${RELEASE}
    command: ${WEB_COMMAND:-serve}
    environment: {NAME: "${NAME}"}
    healthcheck: {test: "wget -q -O /dev/null http://127.0.0.1:8080/", interval: 2s, retries: 15}
    deploy: {replicas: 2, endpoint_mode: dnsrr}
    x-skep: {domain: "${NAME}.example.test", port: 8080, ca_file: ca.pem}

  api:
    image: example/shop:1
    command: ${API_COMMAND:-serve}
    environment: {NAME: "${NAME}"}
    deploy: {endpoint_mode: dnsrr}
    x-skep: {domain: "api.${NAME}.example.test", port: 8080, ca_file: ca.pem}
