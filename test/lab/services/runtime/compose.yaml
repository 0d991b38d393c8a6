# Every key that davit hands to the container engine, over a few services: some exclude each other. IMAGE and CHECKED_IMAGE are set by the test.

x-base: &base
  image: ${IMAGE}
  command: ["/bin/sh", "-c", "echo ready; exec sleep 100000"]
  stop_grace_period: 1s

services:
  box:
    <<: *base
    hostname: box
    domainname: lab.test
    environment: { COLOUR: blue }
    working_dir: /tmp
    labels: { tier: front }
    extra_hosts: ["db:10.9.9.9"]
    dns: [10.9.9.53]
    dns_search: [lab.test]
    dns_opt: ["ndots:3"]
    cap_add: [NET_ADMIN]
    cap_drop: [NET_RAW]
    security_opt: ["no-new-privileges:true"]
    sysctls: { net.core.somaxconn: 777 }
    ulimits: { nofile: { soft: 1234, hard: 4321 }, nproc: 999 }
    shm_size: 16m
    read_only: true
    tmpfs: ["/scratch:size=1m,mode=1770", "/tools:exec,uid=5,size=1%"]
    init: true
    stop_signal: SIGUSR1
    # The pre_stop hook must end within this time, also on a busy machine.
    stop_grace_period: 20s
    pids_limit: 55
    oom_score_adj: 321
    logging: { driver: local, options: { max-size: 1m } }
    runtime: runc
    post_start:
      - command: ["/bin/sh", "-c", "echo $$WHO $$(id -u) $$(pwd) > /scratch/hook"]
        user: "0"
        working_dir: /etc
        environment: { WHO: hook }
    configs:
      - site
      - { source: note, target: /run/note, uid: "103", gid: "104", mode: 0440 }
    volumes:
      - ./site.conf:/srv/site.conf:ro
      - data:/data
      - { type: bind, source: /srv/davit-made, target: /made }
      - { type: bind, source: /srv/davit-slave, target: /slave, read_only: true, bind: { propagation: rslave } }
      - { type: volume, source: bare, target: /bin2, volume: { nocopy: true } }
      - { type: tmpfs, target: /work, tmpfs: { size: 2m, mode: 0711 } }
    pre_stop:
      - command: ["/bin/sh", "-c", "echo stopped >> /data/log"]

  limits:
    <<: *base
    mem_limit: 64m
    memswap_limit: 128m
    cpu_shares: 333
    cpu_period: 50000
    cpu_quota: 20000
    cpuset: "0"
    devices: ["/dev/zero:/dev/nought:r"]
    device_cgroup_rules: ["c 42:* rwm"]
    blkio_config:
      weight: 300
      weight_device: [{ path: /dev/davit0, weight: 400 }]
      device_read_bps: [{ path: /dev/davit0, rate: 12mb }]
      device_read_iops: [{ path: /dev/davit0, rate: 120 }]
      device_write_bps: [{ path: /dev/davit0, rate: 1024k }]
      device_write_iops: [{ path: /dev/davit0, rate: 30 }]

  person:
    <<: *base
    user: "1000:1001"
    group_add: ["1234"]
    entrypoint: ["/bin/sh", "-c"]
    command: ["echo ready; exec sleep 90000"]
    cpus: 0.25
    cgroup_parent: /davit-lab
    cgroup: host

  terminal:
    <<: *base
    tty: true
    cgroup: private

  open:
    <<: *base
    stdin_open: true

  checked:
    image: ${CHECKED_IMAGE}
    healthcheck: { interval: 1s }

  host:
    <<: *base
    network_mode: host
    pid: host
    ipc: host
    uts: host
    userns_mode: host

  alone:
    <<: *base
    network_mode: none
    ipc: shareable

configs:
  site: { file: ./site.conf }
  note: { content: "for ${READER:-nobody}" }

volumes:
  data:
  bare:
