#!/bin/sh
# Repeats the step $1 until it fails. The lines of the shutdown follow the error, so only the log shows the cause.
trap 'exit 0' TERM
echo "$1: starting"
while sleep 5 && sh /shop/step.sh "$1"; do :; done
for queue in orders returns reminders newsletters receipts alerts; do
  echo "$1: closing the queue $queue"
done
exit 3
