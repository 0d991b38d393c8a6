services:
  migrate:
    image: ${REGISTRY}/web:v${V:-1}
    command: sh -c 'echo begins $$WEB_VERSION; sleep 15; echo ends $$WEB_VERSION; [ ${V:-1} != 3 ]'
  app:
    image: ${REGISTRY}/web:v${V:-1}
    restart: unless-stopped
    ports: ["8030:8080"]
    depends_on: { migrate: { condition: service_completed_successfully } }
