x-skep: {compose: true}
services:
  web:
    build:
      context: ../../../store/web
      args: {VITE_API_URL: "https://api.shop.example.test"}
    volumes: ["./config.js:/www/config.js:ro"]
    deploy: {endpoint_mode: dnsrr}
    x-skep: {domain: shop.example.test, port: 8080}
  api:
    build: ../../../store/api
    environment: {FRONTEND_URL: "https://shop.example.test", COOKIE_DOMAIN: .shop.example.test}
    logging: {driver: journald}
    deploy: {endpoint_mode: dnsrr}
    x-skep: {domain: api.shop.example.test, port: 8080}
  db:
    image: postgres:17
    environment: {POSTGRES_DB: "${DB_NAME}", POSTGRES_PASSWORD: "${DB_PASSWORD}"}
    volumes: ["data:/var/lib/postgresql/data"]
    deploy: {endpoint_mode: dnsrr}
    x-skep: {database: postgres}
volumes:
  data:
