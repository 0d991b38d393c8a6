#!/bin/sh
# Runs the provider's script now and every 30 s. Once is not enough: a task on another node may have claimed the address
# in the meantime. The task ends if the first claim fails, or three in a row, so that davit reports it.
set -eu
trap exit TERM

claim() { timeout --verbose 25 sh "/claim/providers/$PROVIDER.sh"; }
# Unlike a plain sleep, a signal interrupts this.
pause() { sleep "$1" & wait $!; }
retry() { pause 5; claim; }

claim
touch /tmp/claimed
while pause 30; do
  claim || retry || retry
done
