# The stack that is deployed each day.
name: shop

services:
  web:
    image: web:${DAY}
    secrets: [api_key]
    configs: [settings]
    deploy: { replicas: 3, update_config: { order: start-first } }
    x-davit:
      health: { http: { port: 8080, path: / } }
      ingress: [{ host: shop.example.org, port: 8080 }]
  api:
    image: api:latest
    x-davit:
      ingress: [{ host: api.internal, port: 8080, tls: internal }]
      scale: { min: 1, max: 2, requests: 50 }
  hook:
    x-davit:
      function: ./hook-${BUNDLE}.ts
  store:
    image: store:1
    volumes: ["uploads:/uploads"]
  report:
    image: report:${DAY}
    x-davit: { schedule: "*/5 * * * *" }
  broken:
    image: broken:1
    deploy: { restart_policy: { condition: none } }
    x-davit: { schedule: "0 3 * * *" }

secrets:
  api_key: { environment: API_KEY }

configs:
  settings: { content: "revision ${SETTINGS}" }

volumes:
  uploads:
    x-davit:
      copies: 2
      copy_every: 1m
      backup: { repository: "n2:/srv/backups", schedule: "0 3 * * *", keep: { last: 7 } }
