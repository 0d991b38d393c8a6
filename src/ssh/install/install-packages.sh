#!/bin/sh
# Installs packages with the apt-get or dnf command "$@".
# Variables: REFRESH (yes: update apt's lists first), WITH_DOCKER (yes: also configure and start Docker),
# LOCK_TIMEOUT_S, ENGINE_MARKER, and ROOT (a prefix for all paths, which is empty except in tests).

set -eu
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"

lock_holder() {
  for lock in lib/dpkg/lock-frontend lib/apt/lists/lock cache/apt/archives/lock; do
    inode=$(stat -c %i "$ROOT/var/$lock" 2>/dev/null) || continue
    awk -v inode="$inode" '{ n = split($6, at, ":"); if ($2 != "->" && at[n] == inode) print $5 }' /proc/locks
  done | head -n 1
}

# dpkg does not wait for its lock. apt waits only for that of dpkg, and without saying for whom.
wait_for_locks() {
  left=$LOCK_TIMEOUT_S
  while holder=$(lock_holder) && [ -n "$holder" ]; do
    name=$(tr '\0' ' ' <"/proc/$holder/cmdline" 2>/dev/null | cut -c1-80)
    if [ "$left" -le 0 ]; then
      echo "davit: gave up after $LOCK_TIMEOUT_S s: process $holder ($name) still installs packages"
      exit 1
    fi
    [ $((left % 10)) -ne 0 ] || echo "davit: waiting for process $holder ($name), which is installing packages"
    left=$((left - 1))
    sleep 1
  done
}

# Runs a command when the locks are free, and again if another program has taken one first.
when_unlocked() {
  for _ in 1 2 3 4 5; do
    wait_for_locks
    "$@" && return
    code=$?
    [ -n "$(lock_holder)" ] || break
  done
  return "$code"
}

refresh_apt() { when_unlocked apt-get -q -o Acquire::Retries=3 update; }

# Enables log rotation and live-restore, so that containers survive restarts of Docker. Docker does not start if both a
# flag and the file set an option, so options that the package passes as flags are left out.
configure_docker() {
  settings=$ROOT/etc/docker/daemon.json
  if [ "$WITH_DOCKER" != yes ] || [ -e "$settings" ]; then return; fi
  flags=$(cat "$ROOT/etc/sysconfig/docker" "$ROOT/etc/default/docker" "$ROOT/usr/lib/systemd/system/docker.service" \
    "$ROOT/etc/systemd/system/docker.service" "$ROOT"/etc/systemd/system/docker.service.d/*.conf 2>/dev/null |
    sed '/^[[:space:]]*#/d')
  restore='"live-restore": true'
  logs='"log-driver": "json-file", "log-opts": { "max-size": "10m", "max-file": "3" }'
  case $flags in *--live-restore*) restore= ;; esac
  case $flags in *--log-driver* | *--log-opt*) logs= ;; esac
  printf '{ %s%s%s }\n' "$restore" "${restore:+${logs:+, }}" "$logs" >"$settings"
}

if [ "$WITH_DOCKER" = yes ]; then
  mkdir -p "$ROOT${ENGINE_MARKER%/*}" "$ROOT/etc/docker"
  date -u +%FT%TZ >"$ROOT$ENGINE_MARKER"
fi

if [ "$1" = apt-get ]; then
  # apt starts Docker during the installation.
  configure_docker
  when_unlocked dpkg --configure -a
  [ "$REFRESH" != yes ] || refresh_apt
  if ! when_unlocked "$@"; then
    refresh_apt
    when_unlocked "$@"
  fi
else
  # dnf does not start Docker, but installs the distribution's own flags.
  "$@"
  configure_docker
fi

# The distribution's haproxy unit starts on installation. davit has its own unit, which runs only while routes exist.
case " $* " in *" haproxy "*) systemctl disable --quiet --now haproxy || true ;; esac

if [ "$WITH_DOCKER" = yes ]; then systemctl is-active --quiet docker || systemctl enable --now docker; fi
