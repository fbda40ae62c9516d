x-skep: {compose: true}
include:
  - path: [./project.yaml]
services:
  web:
    env_file: !override [../../secrets/env.age]
    volumes: !override [./media:/media]
secrets:
  password: !override {file: ../../secrets/password.age}
