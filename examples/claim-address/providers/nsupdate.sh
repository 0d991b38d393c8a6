#!/bin/sh
# Points the A record CLAIM to this host, by a dynamic update (RFC 2136). The secret is a key file from tsig-keygen.
set -eu
: "${DNS_SERVER:?set it to the primary name server of the zone}"

# The source address of the default route. No packet is sent. Behind NAT, find the public address here instead.
own=$(ip -4 -o route get 192.0.2.1 | sed -n 's/.* src \([0-9.]*\).*/\1/p')
: "${own:?this host has no default route for IPv4}"

# The query is signed, too. So a revoked key gets no answer and fails now, and not only at the next failover.
current=$(dig -k /run/secrets/token +short +norecurse +tries=1 "@$DNS_SERVER" "$CLAIM" A) || current=unknown
[ "$current" != "$own" ] || exit 0

# Without the prerequisite, a server would ignore the update of an alias and report success.
nsupdate -v -k /run/secrets/token <<END
server $DNS_SERVER
prereq nxrrset $CLAIM CNAME
update delete $CLAIM A
update add $CLAIM 30 A $own
send
END
echo "$CLAIM now points to $own"
