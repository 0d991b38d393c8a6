services:
  db:
    image: ${REGISTRY}/apps:postgres-${V:-1}
    restart: always
    volumes: ["data:/var/lib/postgresql/data", "./dump.sql:/docker-entrypoint-initdb.d/dump.sql:ro"]
    healthcheck: { test: pg_isready -h 127.0.0.1 -U app, interval: 5s, timeout: 5s, retries: 5 }
volumes: { data: {} }
