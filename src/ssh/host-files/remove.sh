#!/bin/sh
# Removes davit from this host. Docker stays. Running it again completes an interrupted removal.
# "$1": keep-volumes or with-volumes.
# "$2": absent to uninstall davit. A join passes "own", "clone" or "foreign" to remove only the leftovers of an earlier
# membership. "own" keeps node.json, so that a join that is interrupted and run again still finds the previous node ID.
# Variables: see removal.ts.

set -u
export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
trap '' HUP PIPE

failed=
fail() {
  failed=1
  echo "$1"
}
try() { "$@" >/dev/null || fail "could not run: $*"; }
docker_answers() { docker version >/dev/null 2>&1; }

# davit does not list the volumes for an image's VOLUME paths, so the user cannot have meant their files.
has_image_data() {
  case $1 in "$IMAGE_VOLUME_PREFIX"*) ;; *) return 1 ;; esac
  [ -n "$(ls -A "$(docker volume inspect -f '{{.Mountpoint}}' "$1")" 2>&1)" ]
}

# A move creates a user's own volume again on the new node, with the cluster's label.
is_external() { [ "$(docker volume inspect -f '{{index .Labels "davit.external"}}' "$1")" = true ]; }

# shellcheck disable=SC2086 # the lists are split into names on purpose
remove_docker_objects() {
  containers=$(docker ps -aq --filter "label=davit.cluster=$cluster")
  if [ -n "$containers" ]; then
    docker stop -t 10 $containers >/dev/null 2>&1
    try docker rm -f $containers
    echo "removed $(echo "$containers" | wc -l) containers"
  fi
  if docker network inspect davit0 >/dev/null 2>&1; then
    try docker network rm davit0
    echo "removed the network davit0"
  fi
  volumes=
  for volume in $(docker volume ls -q --filter "label=davit.cluster=$cluster"); do
    if [ "$1" = with-volumes ] && has_image_data "$volume"; then
      echo "kept $volume, which has files from an image's VOLUME path: docker volume rm deletes it"
    elif [ "$1" = with-volumes ] && is_external "$volume"; then
      echo "kept the external volume $volume: docker volume rm deletes it"
    elif [ "$1" = with-volumes ] && grep -qF "/$volume/_data" /proc/self/mounts; then
      echo "kept $volume, because a file system is mounted in it: unmount that before you run docker volume rm"
    else
      volumes="${volumes:+$volumes }$volume"
    fi
  done
  if [ -z "$volumes" ]; then
    return
  elif [ "$1" != with-volumes ]; then
    echo "kept the volumes: $volumes"
  elif docker volume rm $volumes >/dev/null; then
    echo "$REMOVED_VOLUMES_PREFIX $volumes"
  else
    fail "could not remove the volumes: $volumes"
  fi
}

remove_ufw_rules() {
  ufw show added | sed -n "s/^ufw \(.*\) comment '$FIREWALL_NAME'$/\1/p" | while read -r rule; do
    # shellcheck disable=SC2086 # a rule has several words
    ufw --force delete $rule >/dev/null
  done
}

# Reads the mesh's port from its configuration, so this must run before the network is removed.
remove_firewalld_rules() {
  mesh_port=$(sed -n 's/^ListenPort = //p' /etc/wireguard/davit/wireguard.conf "$STATE_DIR/mesh/wireguard.conf")
  for port in $mesh_port $TUNNEL_PORT; do
    firewall-cmd -q --remove-port="$port/udp"
    firewall-cmd -q --permanent --remove-port="$port/udp"
  done
  for link in davit-wg davit-vx; do
    firewall-cmd -q --zone=trusted --remove-interface=$link
    firewall-cmd -q --permanent --zone=trusted --remove-interface=$link
  done
}

remove_iptables_rules() {
  systemctl disable --quiet --now "$IPTABLES_UNIT_NAME" 2>/dev/null
  try "$IPTABLES_SCRIPT_FILE" remove
  [ -n "$failed" ] || rm -f "/etc/systemd/system/$IPTABLES_UNIT_NAME" "$IPTABLES_SCRIPT_FILE"
}

# The agent installs the watchdog (workers/agent/fence). It must outlive the containers that it watches.
remove_watchdog() {
  systemctl stop --quiet davit-fence.service 'system-davit_*.slice' 2>/dev/null
  rm -f /run/systemd/system/davit-fence*.service /run/systemd/system/sleep.target.requires/davit-fence-sleep.service
  rmdir /run/systemd/system/sleep.target.requires 2>/dev/null
  rmdir /sys/fs/cgroup/system.slice/system-davit_*.slice /sys/fs/cgroup/*/system.slice/system-davit_*.slice 2>/dev/null
  systemctl daemon-reload
}

# Programs end with their holder containers (workers/agent/program). Their users stay until now.
remove_programs() {
  systemctl stop --quiet 'davit-supervisor-*.service' 'system-davitprogram_*.slice' 2>/dev/null
  rm -rf /run/systemd/system.control/system-davitprogram_*.slice.d
  sed -n 's/^\(davit-program-[0-9]*\):.*/\1/p' /etc/passwd | while read -r user; do
    userdel -f "$user" 2>/dev/null
    groupdel "$user" 2>/dev/null
  done
}

# The agent adds swap for stacks that sleep, and keeps all else out of it (workers/agent/swap).
remove_swap() {
  for name in $(grep -hs '^davit-swap-' /sys/block/dm-*/dm/name | xargs); do
    swapoff "/dev/$(dmsetup info --columns --noheadings --options blkdevname "$name")" 2>/dev/null
    # udev opens the device for a moment, and dmsetup prints an error for each try.
    try dmsetup remove --retry "$name" 2>/dev/null
  done
  for file in "$STATE_DIR"/swap/*; do
    for loop in $(losetup --noheadings --output NAME --associated "$file"); do try losetup --detach "$loop"; done
  done
  [ -z "$failed" ] && [ -e "$RUNTIME_DIR/swap-limits" ] || return 0
  while read -r value limit; do
    if [ -e "$limit" ]; then echo "$value" >"$limit"; fi
  done <"$RUNTIME_DIR/swap-limits"
}

exit_if_failed() {
  if [ -n "$failed" ]; then
    echo "$REMOVAL_FAILURE_LINE"
    exit 1
  fi
}

# The coordinator reads this script's log through the mesh. So an edge node reports before it leaves the mesh, and gives
# the report time to arrive. systemd sets LISTEN_FDS only if the coordinator has requested the removal.
report_early_on_edge_node() {
  if [ -z "${LISTEN_FDS:-}" ] || ! grep -qs '"isEdgeNode":true' "$NODE_FILE"; then return; fi
  exit_if_failed
  echo "the host now leaves the mesh, and removes davit's files and user"
  echo "$REMOVAL_SUCCESS_LINE"
  sleep 10
}

# Stops the agent, and removes the containers, the firewall rules and the network.
tear_down() {
  if [ -e "$UNIT_FILE" ]; then
    try systemctl disable --quiet --now "$UNIT"
    echo "stopped the agent"
  fi
  if [ -n "$cluster" ] && docker_answers; then
    remove_docker_objects "$1"
  elif [ -n "$cluster" ] && command -v dockerd >/dev/null; then
    fail "Docker does not answer: containers of davit may be left"
  fi
  # The pages of containers that are left might not fit in memory.
  if [ -z "$failed" ] && [ -d "$STATE_DIR/swap" ]; then remove_swap; fi
  report_early_on_edge_node
  if command -v ufw >/dev/null; then remove_ufw_rules 2>/dev/null; fi
  if systemctl is-active -q firewalld; then remove_firewalld_rules 2>/dev/null; fi
  if [ -e "$IPTABLES_SCRIPT_FILE" ]; then remove_iptables_rules; fi
  # The network goes last, because its rules isolate the containers.
  if [ -x "$AGENT_BINARY" ]; then
    if "$AGENT_BINARY" agent network-remove; then echo "removed davit's network from the host"; else failed=1; fi
  fi
  # After davit upgrade --back, the agent does not know this folder.
  rm -rf /etc/wireguard/davit
  exit_if_failed
  if [ -e /run/systemd/system/davit-fence.service ]; then remove_watchdog; fi
  if [ -d "$STATE_DIR/programs" ]; then remove_programs; fi
}

# The state of a lost cluster has the password of its volume backups, and this host may have the last copy.
keep_state_backups() {
  set -- "$STATE_BACKUPS_DIR"/state-*.davit
  [ -e "$1" ] || return 0
  kept="$EARLIER_CLUSTERS_DIR/${cluster:-unknown}"
  try mkdir -p "$kept"
  try mv -f "$@" "$kept"
  exit_if_failed
  echo "kept the encrypted copies of the earlier cluster's state in $kept"
}

remove_leftovers() {
  if command -v docker >/dev/null && ! docker_answers; then systemctl start docker 2>/dev/null; fi
  tear_down "$1"
  if [ "$2" = foreign ]; then keep_state_backups; fi
  rm -rf "$STATE_DIR" "$RUNTIME_DIR" "$CONFIG_DIR"/*.key "$ISSUERS_FILE"
  if [ "$2" != own ]; then rm -f "$NODE_FILE"; fi
}

uninstall() {
  tear_down "$1"
  rm -rf "$UNIT_FILE" "$SESSIONS_FILE" "$STATE_DIR" "$RUNTIME_DIR" "$CONFIG_DIR" /run/davit-bootstrap /run/davit-dashboard.sock
  rmdir "${SESSIONS_FILE%/*}" 2>/dev/null
  for file in /etc/systemd/system/*.d/"$PRIORITY_FILE" "$DOCKER_DROP_IN_FILE" "$NEEDRESTART_CONFIG_FILE" "$NEEDRESTART_INGRESS_FILE"; do
    rm -f "$file"
    rmdir "${file%/*}" 2>/dev/null
  done
  rmdir /etc/needrestart 2>/dev/null
  echo "removed $UNIT, $CONFIG_DIR, $STATE_DIR and $RUNTIME_DIR"
  rm -rf "$USER_HOME"
  userdel -f "$DAVIT_USER" 2>/dev/null
  groupdel "$DAVIT_USER" 2>/dev/null
  echo "removed the user $DAVIT_USER and the cluster's key"
  rm -rf "$AGENT_DIR" "$REMOVAL_SERVICE_FILE" "$REMOVAL_SOCKET_FILE" \
    /etc/systemd/system/sockets.target.wants/davit-remove.socket
  systemctl stop --quiet davit-remove.socket 2>/dev/null
  systemctl daemon-reload
  systemd-run --quiet --collect --on-active=10 rm -f "$REMOVAL_LOG"
  echo "Docker stays"
  echo "$REMOVAL_SUCCESS_LINE"
}

cluster=$(sed -n 's/.*"clusterId" *: *"\([0-9a-z]*\)".*/\1/p' "$NODE_FILE" 2>/dev/null)
if [ $# -ge 2 ]; then remove_leftovers "$1" "$2"; else uninstall "${1:-keep-volumes}"; fi
