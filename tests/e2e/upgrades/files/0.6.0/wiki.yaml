# Its last release gets rolled back by hand. Later versions tell its start_period from the default of the same length.
x-skep: {compose: true}

services:
  web:
    image: example/shop:${RELEASE}
    restart: unless-stopped
    healthcheck: {test: "true", start_period: 5m}
    deploy: {endpoint_mode: dnsrr}
