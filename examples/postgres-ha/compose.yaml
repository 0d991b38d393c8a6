# PostgreSQL that survives the loss of any one of three hosts. `davit help postgres` explains it.
name: postgres

x-member: &member
  replicas: 3
  placement: { max_replicas_per_node: 1 }
  # The delay gives a new leader the time to add its replicas to the quorum.
  update_config: { order: stop-first, parallelism: 1, delay: 10s, failure_action: pause }
  rollback_config: { order: stop-first, parallelism: 1, delay: 10s }

# A member may wait long for the others, or for its copy of the data.
x-patient: &patient { start_period: 24h, start_interval: 3s, interval: 20s, timeout: 10s, retries: 3 }

x-client: &client
  image: postgres-ha
  environment: { PGHOST: db, PGUSER: postgres, PGCONNECT_TIMEOUT: "10" }
  networks: [members]
  init: true

services:
  # Applications connect to db:5432, which leads to the member that takes writes.
  db:
    image: postgres-ha
    command: [haproxy, -f, /etc/postgres-ha/haproxy.cfg]
    init: true
    expose: ["5432"]
    networks: [default, members]
    deploy: { replicas: 2, placement: { max_replicas_per_node: 1 } }

  # PostgreSQL, which Patroni starts, promotes and rewinds.
  pg:
    image: postgres-ha
    build: .
    command: [start-pg]
    init: true
    environment:
      SLOT: "{{.Task.Slot}}"
      PATRONI_RESTAPI_USERNAME: patroni
      PATRONICTL_CONFIG_FILE: /etc/postgres-ha/patroni/member.yml
    volumes: ["pg:/data"]
    networks: [members]
    shm_size: 256m
    stop_grace_period: 1m
    healthcheck: { <<: *patient, test: [CMD, check-member, pg] }
    deploy: *member
    x-davit:
      drain: 0s # the members' connections never end by themselves
      secret_env:
        APP_PASSWORD: app_password
        PATRONI_SUPERUSER_PASSWORD: postgres_password
        PATRONI_REPLICATION_PASSWORD: replicator_password
        PATRONI_RESTAPI_PASSWORD: patroni_password

  # Stores which member leads, and which one may succeed it.
  etcd:
    image: postgres-ha
    command: [start-etcd]
    init: true
    environment: { SLOT: "{{.Task.Slot}}" }
    volumes: ["etcd:/data"]
    networks: [members]
    healthcheck: { <<: *patient, test: [CMD, check-member, etcd] }
    deploy: *member
    x-davit: { drain: 0s }

  # Fails while a member is missing, so that davit notifies you.
  check:
    <<: *client
    command: [check-cluster]
    restart: "no"
    x-davit:
      schedule: "*/10 * * * *"
      job: { timeout: 2m, history: 3 }
      secret_env: { PGPASSWORD: postgres_password }

  # Backups and restores run in this container.
  dump:
    <<: *client
    command: [sleep, infinity]
    volumes: ["dumps:/dumps"]
    x-davit:
      secret_env: { PGPASSWORD: postgres_password }

networks:
  members:

volumes:
  pg: { x-davit: { per_replica: true } }
  etcd: { x-davit: { per_replica: true } }
  dumps:
    x-davit:
      backup:
        repository: "${BACKUPS:?say in .env where backups go, such as BACKUPS=n2:/srv/backups}"
        schedule: "0 3 * * *"
        keep: { last: 3, daily: 7, weekly: 4, monthly: 6 }
        before: [dump-databases]

secrets:
  app_password: { file: passwords/app }
  postgres_password: { file: passwords/postgres }
  replicator_password: { file: passwords/replicator }
  patroni_password: { file: passwords/patroni }
