#!/bin/sh
# Collects all facts about a host before a join changes anything. One script needs one round trip instead of thirty.
# The output has sections ("=== name", then raw lines), which facts.ts parses. A probe that fails leaves its section
# empty. Without root, some sections are incomplete.
# Variables: MODULES and TOOLS (lists of names), REFUSAL_PATTERN, DAVIT_USER, and the paths and names of paths.ts.

export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
exec 2>/dev/null

section() { echo "=== $1"; }
has() { command -v "$1" >/dev/null; }

can_add_link() {
  [ "$(id -u)" = 0 ] && ip link add davitprobe type "$@" && ip link del davitprobe
}

# Succeeds if the kernel has a feature that its list of modules does not show.
feature_works() {
  case $1 in
    overlay) grep -qw overlay /proc/filesystems ;;
    ip_tables) [ -e /proc/net/ip_tables_names ] ;;
    bridge | veth | wireguard) can_add_link "$1" ;;
    vxlan) can_add_link vxlan id 7373 dstport 0 ;;
    br_netfilter) [ -e /proc/sys/net/bridge ] ;;
    *) false ;;
  esac
}

# Prints yes, no or unknown.
module_support() {
  dir=/lib/modules/$(uname -r)
  if [ -d "/sys/module/$1" ]; then
    echo yes
  elif [ -d "$dir" ] && { grep -q "/$1\.ko" "$dir/modules.builtin" "$dir/modules.dep" || modprobe -n -q "$1"; }; then
    echo yes
  elif feature_works "$1"; then
    echo yes
  elif [ -d "$dir" ]; then
    echo no
  else
    echo unknown
  fi
}

# Prints the ID and the command line of each process that holds a lock on the file "$1".
lock_holders() {
  inode=$(stat -c %i "$1") || return 0
  awk -v inode="$inode" '{ n = split($6, at, ":"); if ($2 != "->" && at[n] == inode) print $5 }' /proc/locks |
    sort -u | while read -r pid; do
    echo "$pid $(tr '\0' ' ' <"/proc/$pid/cmdline" | cut -c1-80)"
  done
}

section time
# Whole seconds, because the date of uutils (Ubuntu 26.04) ignores the width in %3N.
date +%s
section uid
id -u
section hostname
hostname || cat /proc/sys/kernel/hostname
section os
cat /etc/os-release
section machine
uname -m
section cpu-flags
grep -m 1 '^flags' /proc/cpuinfo
section kernel
uname -r
section init
cat /proc/1/comm
[ -d /run/systemd/system ] && echo systemd-is-running
section features
for module in $MODULES; do echo "$module $(module_support "$module")"; done
section cgroups
cat /sys/fs/cgroup/cgroup.controllers || awk '$4 == 1 { print $1 }' /proc/cgroups
section disk
for dir in /var/lib /usr /etc /run; do echo "$dir $(df -Pk "$dir" | awk 'NR == 2 { print $4 }')"; done
section memory
awk '/^MemTotal|^MemAvailable/ { print $1, $2 }' /proc/meminfo

section listening
awk '$4 == "0A" { print "tcp " $2 }' /proc/net/tcp /proc/net/tcp6
awk '$4 == "07" { print "udp " $2 }' /proc/net/udp /proc/net/udp6
section web-servers
ss -Hlntp '( sport = :80 or sport = :443 )'
section addresses
ip -4 -o addr show | awk '{ print $2, $4 }'
section routes
ip -4 route show table main | awk '$1 != "default" { for (i = 1; i < NF; i++) if ($i == "dev") print $(i + 1), $1 }'
# The source address of the default route. No packet is sent.
section own-address
ip -4 -o route get 192.0.2.1 | sed -n 's/.* src \([0-9.]*\).*/\1/p'
# Temporary addresses change every day.
section ipv6-addresses
ip -6 -o addr show scope global | awk '!/ temporary | deprecated / { print $2, $4 }'
section firewalls
has ufw && ufw status | grep -q '^Status: active' && echo ufw
systemctl is-active -q firewalld && echo firewalld
for program in iptables ip6tables; do "$program" -w 5 -S INPUT; done | grep -qE "$REFUSAL_PATTERN" && echo iptables

section packager
command -v apt-get
command -v dnf
section dpkg-audit
if has dpkg; then
  dpkg --audit | head -c 2000
  ls /var/lib/dpkg/updates
fi
section dpkg-lock
for lock in /var/lib/dpkg/lock-frontend /var/lib/dpkg/lock; do lock_holders "$lock"; done | sort -u
section candidates
if has docker || has dockerd; then
  :
elif has apt-get; then
  apt-cache policy docker.io | grep -q 'Candidate: [0-9]' && echo docker.io
elif has dnf; then
  dnf -q repoquery --available --qf '%{name}\n' docker-ce moby-engine docker-cli | sort -u
fi
section tools
for tool in $TOOLS; do has "$tool" && echo "$tool"; done

section docker
command -v dockerd
timeout 10 docker version --format 'server {{.Server.Version}} {{.Server.APIVersion}}' ||
  dockerd --version | awk '{ sub(",", "", $3); print "program", $3 }'
systemctl is-active docker
systemctl is-active -q snap.docker.dockerd && echo from-snap
section sshd
# sshd -T fails without this folder. With ssh.socket, it exists only after the first connection.
has sshd && mkdir -m 0755 /run/sshd
timeout 5 sshd -T -C "user=$DAVIT_USER,host=localhost,addr=127.0.0.1,laddr=127.0.0.1,lport=22" |
  grep -iE '^(allow(users|groups|tcpforwarding|streamlocalforwarding)|deny(users|groups)|disableforwarding|pubkeyauthentication|authorizedkeysfile|maxsessions|port) '
section user
id -nG "$DAVIT_USER"
section apparmor
cat /sys/module/apparmor/parameters/enabled
command -v apparmor_parser
section selinux
cat /sys/fs/selinux/enforce

section node
cat "$NODE_FILE"
section unit-active
systemctl is-active "$UNIT"
section unit-stale
for file in "$NODE_FILE" "$ISSUERS_FILE" "$UNIT_FILE" "$AGENT_BINARY"; do
  # shellcheck disable=SC3013 # dash and bash have -nt
  [ "$file" -nt "$CONTROL_SOCKET" ] && echo "$file"
done
# A link to the coordinator's binary has that file's time, which may be long ago.
running=/proc/$(systemctl show --value -p MainPID "$UNIT")/exe
# shellcheck disable=SC3013 # dash and bash have -ef
[ -e "$running" ] && ! [ "$running" -ef "$AGENT_BINARY" ] && echo "$AGENT_BINARY"
section keys
cat "$USER_HOME/.ssh/authorized_keys"
section binary
[ -f "$AGENT_BINARY" ] && sha256sum "$AGENT_BINARY" | cut -c1-64
section coordinator-start
systemctl show -p ExecStart davit.service
section containers
[ -e "$NODE_FILE" ] && timeout 10 docker ps -aq --filter label=davit.cluster
# A coordinator holds a connection (state 03) to the agent's control socket.
section driven
awk -v path="$CONTROL_SOCKET" '$6 == "03" && $8 == path { print "yes"; exit }' /proc/net/unix
section end
