services:
  kv:
    image: ${REGISTRY}/apps:checked-${V:-1}
    restart: unless-stopped
    ports: ["8050:6379"]
    volumes: ["data:/data"]
volumes:
  data:
