#!/bin/sh
# Runs restic with a password that is not UTF-8. Only a shell can put such bytes into an environment, and restic's own
# --password-file would trim a password that begins or ends with a space.
# Arguments: the file with the password, then the program and its arguments.
RESTIC_PASSWORD=$(cat "$1")
export RESTIC_PASSWORD
shift
exec "$@"
