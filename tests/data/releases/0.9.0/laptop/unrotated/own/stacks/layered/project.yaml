services:
  web:
    image: app:3
    env_file: .env.production
    healthcheck: {test: check, start_period: 5m}
    secrets: [password]
    volumes: [.:/app, ./media:/media]
secrets:
  password: {file: password.txt}
