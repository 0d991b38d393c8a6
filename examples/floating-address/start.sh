#!/bin/sh
# Finds the interface for ADDRESS, checks that the address is free to float, and starts keepalived.
set -eu

fail() { echo "$*" >&2; exit 1; }
is_on_this_host() { [ -n "$(ip -4 -o address show to "$ADDRESS")" ]; }
is_on_another_host() { ! busybox arping -q -D -c 1 -w 1 -I "$interface" "$ADDRESS"; }
hears_vrrp() { timeout 2 socat -u "IP4-RECVFROM:112,ip-add-membership=224.0.0.18:$interface" /dev/null; }

echo "$ADDRESS" | grep -Eqx '([0-9]+\.){3}[0-9]+' || fail "ADDRESS must look like 192.168.1.50, but is '$ADDRESS'"
router_id=${ROUTER_ID:-${ADDRESS##*.}}
seq 255 | grep -Fqx -e "$router_id" || fail "the router ID is '$router_id': set ROUTER_ID to a number from 1 to 255"
interface=$(ip -4 route show to match "$ADDRESS" scope link | awk '$1 != "default" { name = $3 } END { print name }')
[ -n "$interface" ] || fail "no network of this host contains $ADDRESS: correct ADDRESS, or exclude the node with a constraint"

# A killed keepalived leaves the address behind.
ip address del "$ADDRESS/32" dev "$interface" 2>/dev/null || true

if is_on_this_host || { is_on_another_host && ! hears_vrrp; }; then
  fail "$ADDRESS is in use: choose a free address. If keepalived on another node has it, allow VRRP in this host's firewall"
fi

cat - /floating/keepalived.conf >/run/keepalived.conf <<END
\$ADDRESS=$ADDRESS
\$INTERFACE=$interface
\$ROUTER_ID=$router_id
END
exec keepalived --use-file /run/keepalived.conf --vrrp --dont-fork --log-console --no-syslog
