# One task that points a DNS record, or a provider's floating IP, to its own node. See docs/one-address.md.
#
#     PROVIDER=nsupdate CLAIM=www.example.com DNS_SERVER=ns1.example.com TOKEN_FILE=~/www.key davit deploy --build
#     PROVIDER=hcloud CLAIM=my-floating-ip TOKEN_FILE=~/hcloud.token davit deploy --build
name: claim-address

services:
  claim:
    build: .
    image: claim-address
    environment:
      PROVIDER: ${PROVIDER:?set it to nsupdate or hcloud}
      CLAIM: ${CLAIM:?set it to the name of the DNS record or of the floating IP}
      DNS_SERVER: ${DNS_SERVER:-}
      NODE: "{{.Node.Hostname}}"
    secrets: [token]
    # So that the script sees the host's address.
    network_mode: host
    tmpfs: [/tmp]
    # A deployment succeeds only after the first claim.
    healthcheck: { test: [CMD, test, -e, /tmp/claimed], interval: 5s, start_period: 30s }
    # A node that is cut off stops claiming before another begins. The failover waits for the lease and the grace period.
    x-davit: { on_lease_lost: stop, lease: 20s }
    stop_grace_period: 1s

  # Keeps the image on every node, so that a failover does not wait for its transfer.
  preload:
    image: claim-address
    command: [sleep, infinity]
    stop_signal: SIGKILL
    deploy: { mode: global }

secrets:
  token:
    file: ${TOKEN_FILE:?set it to the file with the TSIG key or the API token}
