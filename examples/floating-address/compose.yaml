# One IPv4 address that moves between the nodes of a LAN. See docs/one-address.md.
#
#     ADDRESS=192.168.1.50 davit deploy --build
name: floating-address

services:
  keepalived:
    build: .
    environment:
      ADDRESS: ${ADDRESS:?set it to a free IPv4 address of the LAN}
      # From 1 to 255, and unique among the LAN's VRRP groups. The default is the address's last number.
      ROUTER_ID: ${ROUTER_ID:-}
    network_mode: host
    cap_add: [NET_ADMIN, NET_RAW]
    # keepalived would not start with the PID files of a killed one.
    tmpfs: [/run]
    # A deployment succeeds only if start.sh accepts the address.
    healthcheck: { test: [CMD, test, -e, /run/vrrp.pid], interval: 5s }
    deploy:
      mode: global
      restart_policy: { delay: 1s }
