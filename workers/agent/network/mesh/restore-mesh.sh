#!/bin/sh
# Configures a newly created mesh interface as the davit agent last had it. The mesh's systemd unit runs this at boot
# and after a crash of wireguard-go. Errors about entries that already exist are ignored.
# "$1": the interface. "$2": its WireGuard configuration. "$3": the folder with the agent's other mesh files.

export PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"

# On another machine this disk may be a clone, which must not use the node's key. The agent decides (machine-record.ts).
if [ -s "$3/machine-ids" ]; then
  grep -qsxFf "$3/machine-ids" /sys/class/dmi/id/product_uuid /sys/class/net/*/address || exit 0
fi

polls=0
until wg show "$1" >/dev/null 2>&1 || [ "$polls" -ge 100 ]; do
  sleep 0.05
  polls=$((polls + 1))
done
# The last working addresses of peers in other sites (gateway-links.ts). Those in the configuration replace them.
endpoints="${2%/*}/endpoints.conf"
[ ! -s "$endpoints" ] || wg addconf "$1" "$endpoints"
wg syncconf "$1" "$2"
ip -4 -force -batch - <"$3/ip.batch" 2>/dev/null
bridge -force -batch - <"$3/bridge.batch" 2>/dev/null
exit 0
