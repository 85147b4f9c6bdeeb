# A relay, and an application that sends to localhost:25 without TLS and without a login. See docs/container.md.
#
#   make image && docker load --input target/image/sealane.tar
#   mkdir -m 700 secrets
#   openssl rand -hex 20 >secrets/mail-password
#   echo 'the password at your smart host' >secrets/smart-host-password
#   docker compose up --detach
services:
  relay:
    image: sealane:0.5.0
    environment:
      SEALANE_HOSTNAME: relay.example.org
      SEALANE_DOMAINS: example.org
      SEALANE_PASSWORD_FILE: /run/secrets/mail-password
      SEALANE_SMART_HOST: smtp.provider.example
      SEALANE_SMART_HOST_USER: shop
      SEALANE_SMART_HOST_PASSWORD_FILE: /run/secrets/smart-host-password
    secrets: [mail-password, smart-host-password]
    volumes: ["relay-data:/data", "relay-public:/public"]
    read_only: true
    cap_drop: [ALL]
    stop_grace_period: 2m
    restart: unless-stopped

  # Replace this with your application.
  app:
    image: grafana/grafana
    environment:
      GF_SMTP_ENABLED: "true"
      GF_SMTP_HOST: localhost:25
      GF_SMTP_FROM_ADDRESS: grafana@example.org
    ports: ["127.0.0.1:3000:3000"]
    restart: unless-stopped

  app-mail:
    image: sealane:0.5.0
    network_mode: service:app
    command:
      - sealane
      - sidecar
      - --relay=relay
      - --tls-name=relay.example.org
      - --trusted-cas=/public/relay.crt
      - --user=app
      - --password-file=/run/secrets/mail-password
    secrets: [mail-password]
    volumes: ["relay-public:/public:ro"]
    depends_on:
      relay: { condition: service_healthy }
      app: { condition: service_started, restart: true }
    read_only: true
    cap_drop: [ALL]
    restart: unless-stopped

secrets:
  mail-password: { file: secrets/mail-password }
  smart-host-password: { file: secrets/smart-host-password }

volumes:
  relay-data:
  relay-public:
