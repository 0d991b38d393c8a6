#!/bin/sh
# Assigns the floating IP with the name or ID CLAIM to the Hetzner Cloud server that has this host's name. The secret is
# an API token that may write. This script has run only against an imitation of the API, not against Hetzner.
set -eu
HCLOUD_TOKEN=$(cat /run/secrets/token)
export HCLOUD_TOKEN

own=$(hcloud server describe "$NODE" -o 'format={{.ID}}')
current=$(hcloud floating-ip describe "$CLAIM" -o 'format={{with .Server}}{{.ID}}{{end}}')
[ "$current" = "$own" ] || hcloud floating-ip assign "$CLAIM" "$own"
