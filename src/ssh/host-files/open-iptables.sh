#!/bin/sh
# Opens a firewall of plain iptables rules for davit. davit's rules are in a chain of their own, which comes just before
# the rule that refuses all other input, so the owner's rules still apply. This runs at boot, and when the ingress starts
# or stops. With the argument "remove", it removes the chain.
# Variables: MESH_PORT, REFUSAL_PATTERN.

set -eu
export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
chain=DAVIT-INPUT

rules() { "$program" -w 5 "$@"; }
has() { rules -C "$@" 2>/dev/null; }
add() { has "$@" || rules -A "$@"; }
delete() { while has "$@"; do rules -D "$@"; done; }
has_chain() { rules -S $chain >/dev/null 2>&1; }

open_firewall() {
  has_chain || rules -N $chain
  add $chain -p udp --dport "$MESH_PORT" -j ACCEPT
  # The agent filters what arrives on davit's interfaces, which use only IPv4.
  [ "$program" != iptables ] || add $chain -i davit+ -j ACCEPT
  set -- $chain -p tcp -m multiport --dports 80,443 -j ACCEPT
  if systemctl is-enabled --quiet davit-ingress.service 2>/dev/null; then add "$@"; else delete "$@"; fi
  if has INPUT -j $chain; then return; fi
  position=$(rules -S INPUT | grep '^-A' | grep -nE -m 1 "$REFUSAL_PATTERN" | cut -d: -f1)
  if [ -n "$position" ]; then rules -I INPUT "$position" -j $chain; else rules -A INPUT -j $chain; fi
}

for program in iptables ip6tables; do
  if [ "${1:-}" = remove ]; then
    has_chain || continue
    delete INPUT -j $chain
    rules -F $chain
    rules -X $chain
  elif rules -S INPUT 2>/dev/null | grep -qE "$REFUSAL_PATTERN"; then
    open_firewall
  fi
done
