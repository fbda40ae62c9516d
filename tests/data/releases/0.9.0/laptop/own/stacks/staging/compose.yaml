x-skep:
  sandbox_of: layered
  inherit: [env]
  password: ${SANDBOX_PASSWORD}
  previews: 5
services:
  web:
    x-skep:
      domain: ${COMPOSE_PROJECT_NAME}.dev.example.org
      outside: true
