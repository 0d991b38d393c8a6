#!/bin/sh
# Succeeds, unless the drill has put an error for the step $1 into /shop/errors. Then it prints that error and fails.
if [ -f "/shop/errors/$1" ]; then
  cat "/shop/errors/$1" >&2
  exit 3
fi
echo "$1: ok"
