services:
  broker:
    image: ${REGISTRY}/apps:rabbitmq-1
    restart: always
    ports: ["8040:15672"]
    volumes: ["data:/var/lib/rabbitmq"]
    # Docker Compose loses the queues with a new container, so only davit gets an update.
    environment: { RELEASE: "${DAVIT_V:-1}" }
    healthcheck: { test: rabbitmq-diagnostics -q ping, interval: 30s }
volumes: { data: {} }
