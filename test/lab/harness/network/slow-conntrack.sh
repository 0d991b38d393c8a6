#!/bin/sh
# Replaces `conntrack` on a lab host. The real program deletes in two steps: it reads the matching entries, and then
# deletes each by its ports. This one takes the same steps for a connection attempt, but lets the endpoint's answer
# arrive between them: it opens the table `hide`, which has dropped the answers so far, and waits for one.
set -eu
real=/usr/sbin/conntrack
case "$*" in
  "-D -p tcp --state SYN_SENT --orig-src "*) shift 5 ;;
  *) exec "$real" "$@" ;;
esac

"$real" -L -p tcp --state SYN_SENT "$@" | grep -q .
nft 'flush chain ip hide early; add rule ip hide early ip saddr 10.210.3.10 counter'
for _ in $(seq 150); do
  nft list chain ip hide early | grep -q 'packets 0 ' || break
  sleep 0.1
done
nft delete table ip hide
exec "$real" -D -p tcp "$@"
