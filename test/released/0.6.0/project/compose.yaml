# Uses each part of a service's specification once, so that a later version can be held against what was made of it.
name: shop
x-common: &common
  image: ${REGISTRY}/web:${TAG:-v1}
  stop_grace_period: 2s
  logging: { driver: json-file, options: { max-size: 1m } }

services:
  web:
    <<: *common
    hostname: web-{{.Task.Slot}}
    environment: { GREETING: "${GREETING}", PRICE: 1.50, DEBUG: "true", EMPTY, RATIO: 0.10 }
    env_file: [{ path: shop.env, required: true }]
    labels: { com.example.team: shop }
    ports: ["18080:8080", { target: 8080, published: 18081, protocol: tcp, name: web, app_protocol: http }]
    expose: ["9000"]
    networks: { front: { aliases: [shop-web] }, back: {} }
    configs: [{ source: app, target: /etc/app.conf, mode: 0440, uid: "0" }]
    volumes:
      - ./app.conf:/etc/second.conf:ro
      - type: tmpfs
        target: /scratch
        tmpfs: { size: 1m }
    healthcheck: { test: ["CMD", "true"], interval: 2s, timeout: 1s, retries: 2, start_period: 1s }
    depends_on: { store: { condition: service_healthy } }
    cap_drop: [NET_RAW]
    ulimits: { nofile: { soft: 1024, hard: 2048 } }
    extra_hosts: ["old.example.com:192.0.2.1"]
    init: true
    deploy:
      replicas: 2
      labels: { tier: front }
      resources: { limits: { cpus: "0.50", memory: 128m }, reservations: { cpus: "0.05", memory: 16m } }
      placement: { preferences: [{ spread: node.labels.rack }], max_replicas_per_node: 2 }
      update_config: { parallelism: 1, order: start-first, failure_action: rollback, monitor: 1s }
      rollback_config: { parallelism: 2, order: stop-first }
      restart_policy: { condition: any, delay: 1s, window: 10s }
    x-davit:
      drain: 1s
      balance: client
      policy: [{ from: batch, ports: [8080] }]
      ingress:
        - host: shop.example.com
          path: /
          port: 8080
          allow: [10.0.0.0/8, 192.0.2.7]
          rate_limit: { requests: 1000, per: 10s }
          response_headers: { X-Shop: "yes" }
          error_pages: { 503: "<h1>back soon</h1>" }
        - { host: own.example.com, port: 8080, tls: { certificate: own } }
        - { host: inside.example.com, port: 8080, tls: internal, http: serve, sticky: true, path: /a, strip_path: true }
  store:
    <<: *common
    command: ["sh", "-c", "date > /data/started; exec sleep 100000"]
    volumes: ["data:/data"]
    networks: [back]
    x-davit: { settle: 500ms, replace_after: 5m, priority: 10 }
  agent:
    <<: *common
    deploy: { mode: global, placement: { constraints: ["node.platform.os == linux"] } }
    ports: [{ target: 8080, published: 18090, mode: host }]
  canary:
    <<: *common
    deploy: { replicas: 3 }
    x-davit:
      update: { strategy: canary, canaries: 1, weight: 10 }
      health: { http: { port: 8080, path: / }, interval: 1s }
  sleepy:
    <<: *common
    ports: ["18082:8080"]
    x-davit: { scale: { min: 0, idle: 1h } }
  report:
    <<: *common
    command: ["sh", "-c", "echo report"]
    networks: [back]
    x-davit: { schedule: { cron: "0 3 * * *", timezone: Europe/Berlin }, job: { history: 3, timeout: 5m } }
  batch:
    <<: *common
    command: ["sh", "-c", "exec sleep 100000"]
    networks: [front]
    volumes: ["/srv/shop:/srv/shop"]
    deploy: { replicas: 1, placement: { constraints: ["node.labels.rack == a"] } }
  db:
    <<: *common
    command: ["sh", "-c", "date > /db/started; date > /dumps/started; exec sleep 100000"]
    volumes: ["db:/db", "dumps:/dumps"]
    secrets: [{ source: db_password, target: /etc/password, uid: "1000", mode: "0400" }, smtp_password]
    x-davit: { settle: 500ms, secret_env: { DB_PASSWORD: db_password } }
  shard:
    <<: *common
    command: ["sh", "-c", "date > /shard/started; exec sleep 100000"]
    volumes: ["shard:/shard"]
    deploy: { replicas: 2 }
    x-davit: { settle: 500ms }
  pushed:
    image: app:1
    stop_grace_period: 2s
  built:
    <<: *common
    build: .
  hello:
    x-davit:
      function: { file: ./hello.ts, timeout: 5s }
      schedule: "0 4 * * *"
      ingress: [{ host: hello.example.com, tls: internal }]
  worker:
    x-davit: { program: ./worker, settle: 500ms }
  till:
    <<: *common
    deploy: { mode: global, placement: { constraints: ["node.site == branch"] } }
    x-davit: { update: { by_site: true } }
  scaled:
    <<: *common
    ports: ["18083:8080"]
    healthcheck: { disable: true }
    x-davit: { scale: { min: 0, max: 3, cpu: 0.7, idle: 1h, sleep: light } }
  sidecar:
    <<: *common
    command: ["sh", "-c", "exec sleep 100000"]
    network_mode: service:pushed
  migrate:
    <<: *common
    command: ["true"]
    restart: "no"
  writer:
    <<: *common
    depends_on: { migrate: { condition: service_completed_successfully } }
    x-davit: { on_lease_lost: stop }
  proxy:
    <<: *common
    volumes: ["./proxy.conf:/etc/proxy.conf", "./html:/html"]
    x-davit:
      ingress:
        [{ host: proxy.example.com, port: 8080, tls: internal, redirect_from: [old.example.com], compress: true }]
  files:
    <<: *common
    command: ["sh", "-c", "date > /state/started; exec sleep 100000"]
    volumes: ["./state:/state", "./state/inner:/inner", "./uploads:/uploads", "./missing:/missing", "/srv/logs:/logs"]
    x-davit: { settle: 500ms, unpinned: [/logs] }
  site:
    x-davit:
      function: ./site
  notes:
    <<: *common
    command: ["sh", "-c", "while sleep 0.1; do echo note >> /notes/first; done & exec serve"]
    volumes: ["notes:/notes", "cache:/cache"]
    x-davit: { ingress: [{ host: notes.example.com, port: 8080, tls: internal }] }

networks:
  front: {}
  back: { internal: true }
volumes:
  data: { labels: { keep: "yes" } }
  db: { x-davit: { copies: 2, copy_every: 1h, auto_promote: 2h } }
  dumps:
    x-davit:
      copies: 2
      copy_every: 1h
      auto_promote: 2h
      backup:
        repository: n2:/srv/backups
        schedule: { cron: "0 2 * * *", timezone: Europe/Berlin }
        keep: { last: 3, daily: 7 }
        before: date > /dumps/before
        after: [rm, /dumps/before]
  shard: { x-davit: { per_replica: true } }
  notes: { x-davit: { backup: { repository: "n2:/srv/backups" } } }
  cache: { x-davit: { backup: { repository: "n2:/srv/backups", pause: false } } }
secrets:
  db_password: { file: ./db_password.txt }
  smtp_password: { external: true }
configs:
  app: { file: ./app.conf }
