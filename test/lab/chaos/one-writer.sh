#!/bin/sh
# Writes its fencing token and the time to a file of its host, twice a second. All lab hosts have the same boot clock.
trap exit TERM
while :; do
  read -r seconds _ </proc/uptime
  echo "${DAVIT_FENCING_TOKEN:?} $seconds ." >>/log/one-writer.log
  sleep 0.5
done
