scope: postgres

log: { traceback_level: DEBUG }
restapi: { listen: "0.0.0.0:8008" }
watchdog: { mode: "off" }

# The service's address never changes. Patroni would remember a member's old address for ten minutes.
etcd3: { hosts: ["etcd:2379"], use_proxies: true }

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/postgres
  use_unix_socket: true
  use_pg_rewind: true
  basebackup: { checkpoint: fast }
  authentication:
    superuser: { username: postgres }
    replication: { username: replicator }
  pg_hba:
    - local all postgres peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
  parameters:
    unix_socket_directories: /var/run/postgresql
    shared_buffers: 128MB
    # A member that is away cannot fill the others' disks.
    max_slot_wal_keep_size: 4GB
    # Writes wait until the leader has given up a dead replica, and until a replica has found a new leader.
    wal_sender_timeout: 10s
    wal_retrieve_retry_interval: 1s
    # Sessions that came through a dead host release their locks after a minute.
    tcp_keepalives_idle: 30
    tcp_keepalives_interval: 10
    tcp_keepalives_count: 3
