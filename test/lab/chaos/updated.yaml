# The services of a chaos run that are deployed again and again, each time with another STAMP.
name: updated

x-origin: &origin
  image: ${REGISTRY}/origin:1
  environment: { STAMP: "${STAMP}" }

services:
  # A failure does not roll it back, so its STAMP is always that of the newest deployment.
  start-first:
    <<: *origin
    deploy: { replicas: 3, update_config: { order: start-first, failure_action: continue } }
    x-davit:
      health: { http: { port: 8080, path: / } }
      ingress: [{ host: web.test, port: 8080, tls: "off" }]
  stop-first:
    <<: *origin
    ports: ["8003:8080"]
    deploy: { replicas: 2, update_config: { order: stop-first, failure_action: continue } }
  blue-green:
    <<: *origin
    ports: ["8004:8080"]
    deploy: { update_config: { failure_action: rollback } }
    x-davit: { update: { strategy: blue-green, keep: 2s } }
  one-writer:
    image: ${REGISTRY}/web:v1
    command: [sh, /one-writer.sh]
    configs: [{ source: one-writer, target: /one-writer.sh }]
    environment: { STAMP: "${STAMP}" }
    volumes: ["/var/lib/containers:/log"]
    stop_grace_period: 2s
    deploy: { update_config: { failure_action: continue } }
    x-davit: { on_lease_lost: stop, lease: 20s }

configs:
  one-writer: { file: ./one-writer.sh }
