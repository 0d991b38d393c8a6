# The services of a chaos run that are deployed once. `origin` answers HTTP on port 8080, and starts no process for it.
name: steady

services:
  global:
    image: ${REGISTRY}/origin:1
    ports: ["8001:8080"]
    deploy: { mode: global }
  sleeper:
    image: ${REGISTRY}/origin:1
    ports: ["8002:8080"]
    x-davit: { scale: { min: 0, idle: 10s } }
  function:
    x-davit:
      function: ./function.js
      ingress: [{ host: function.test, tls: "off" }]
  job:
    image: ${REGISTRY}/web:v1
    command: ["true"]
    x-davit: { schedule: "* * * * *", job: { history: 3 } }
  # Without auto_promote, because a promotion loses the newest writes by design.
  database:
    image: ${POSTGRES_IMAGE}
    environment: { POSTGRES_DB: ledger, POSTGRES_PASSWORD: chaos, POSTGRES_HOST_AUTH_METHOD: trust }
    stop_signal: SIGINT
    ports: ["5432:8080"]
    volumes: ["rows:/var/lib/postgresql/data"]

volumes:
  rows:
    x-davit: { copies: 2, copy_every: 2m }
