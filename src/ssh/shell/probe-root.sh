#!/bin/sh
# Prints how the user can get root access: is-root, sudo (without a password), refused, or none (sudo is missing).

if [ "$(id -u)" = 0 ]; then
  echo is-root
elif ! command -v sudo >/dev/null; then
  echo none
elif LC_ALL=C sudo -k -n true; then
  echo sudo
else
  echo refused
fi
