#!/bin/sh
# Turns on live-restore in Docker, and stops no container. "$1" is its daemon.json, whose other text stays as it is.
# Prints "changed", or nothing if the option was on. Otherwise prints the reason and fails.

set -u
settings=$1

refuse() {
  echo "$1"
  exit 1
}
state() { docker info --format '{{.LiveRestoreEnabled}} {{.Swarm.LocalNodeState}}'; }

# Docker reloads in the background, and only logs a file that it rejects.
reload() {
  systemctl "$action" docker || return
  for pause in 0.1 0.2 0.5 1 2 4; do
    sleep "$pause"
    case $(state) in true*) return 0 ;; esac
  done
  return 1
}

case $(state) in
  true*) exit 0 ;;
  "false inactive") ;;
  false\ ?*) refuse "Docker does not start with it while the host is in a Swarm" ;;
  *) refuse "Docker does not answer" ;;
esac
# Docker does not start if both a flag and the file set an option.
if grep -qsE -e '--(live-restore|config-file)' "/proc/$(systemctl show -p MainPID --value docker)/cmdline"; then
  refuse "dockerd has the flag --live-restore or --config-file"
fi
# After a reload, Docker 28 starts no container with host-gateway until its next restart.
case $(docker version --format '{{.Server.Version}}') in
  1?.* | 2[0-7].*) action=reload ;;
  *)
    [ -z "$(docker ps -aq)" ] || refuse "this version of Docker needs a restart for it, and the host has containers"
    action=restart
    ;;
esac
if grep -qs '"live-restore"' "$settings"; then
  grep -q '"live-restore" *: *true' "$settings" || refuse "$settings turns it off"
  reload || refuse "Docker did not load $settings (see journalctl -u docker)"
  echo changed
  exit
fi
[ ! -L "$settings" ] || refuse "$settings is a link"

write_settings() {
  if [ -e "$settings" ]; then cp -p "$settings" "$old" && cp -p "$settings" "$new"; else mkdir -p "${settings%/*}"; fi || return
  if grep -qs '"' "$settings"; then
    sed '0,/{/s//{\n  "live-restore": true,/' "$settings"
  else
    echo '{ "live-restore": true }'
  fi >"$new" && sync "$new" && mv -f "$new" "$settings"
}

old=$settings.davit-old
new=$settings.davit-new
trap 'rm -f "$old" "$new"' EXIT
write_settings || refuse "$settings cannot be written"
if ! reload; then
  if [ -e "$old" ]; then mv -f "$old" "$settings"; else rm -f "$settings"; fi
  systemctl start docker
  refuse "Docker did not load $settings (see journalctl -u docker)"
fi
echo changed
