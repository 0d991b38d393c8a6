# Read once, when the database is created. Later, `patronictl edit-config` changes what is under `dcs`.
bootstrap:
  initdb: [data-checksums]
  post_bootstrap: create-app
  dcs:
    # A commit is on two hosts before it is acknowledged. Without a replica, writes wait.
    # Either replica may confirm it. So the one that is ahead takes over, and the other can follow it at once.
    synchronous_mode: quorum
    synchronous_mode_strict: true
    # Without etcd the leader goes on as long as it reaches all members.
    failsafe_mode: true
    ttl: 20
    loop_wait: 2
    retry_timeout: 8
    # A leader whose PostgreSQL does not start again hands over after this many seconds.
    primary_start_timeout: 20
    member_slots_ttl: 7d
    postgresql:
      parameters: { max_connections: 100 }
