#!/bin/sh
# Asks the question "$1" on the terminal, and prints the hidden answer. Standard input may carry a command's data.

set -eu
exec </dev/tty
settings=$(stty -g)
trap 'stty "$settings"; echo >/dev/tty' EXIT
trap exit HUP INT TERM
stty -echo icanon icrnl
printf %s "$1" >/dev/tty
IFS= read -r answer
printf %s "$answer"
