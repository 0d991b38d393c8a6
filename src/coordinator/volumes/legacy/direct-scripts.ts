// Builds the commands that connect a program on one node directly to a program on another node, through the second
// node's SSH server. Each connection uses a one-time key. The key allows no shell and no forwarding, only access to two
// named pipes that the receiving program uses.

import { RUNTIME_DIR, SSH_USER, USER_HOME } from "#ssh/base/paths.ts";

/** The working directory, on tmpfs. Each script has a folder here whose name starts with its process ID. */
const WORK_DIR = `${RUNTIME_DIR}/direct`;
/**
 * The authorized_keys file for the one-time SSH keys. The coordinator's SSH key is in a separate file, so that a bug
 * here cannot lock the coordinator out.
 */
const KEYS_FILE = ".ssh/authorized_keys2";

/**
 * The preamble of both scripts. It defines two shell functions. `list_keys` deletes the folders of killed scripts and
 * rebuilds the file of authorized one-time keys. Until then, a leftover SSH key is harmless: nothing reads its pipes,
 * and the key expires. `tidy` deletes the script's own folder and SSH key.
 */
const SCRIPT_PREAMBLE = `set -euo pipefail
shopt -s nullglob
install -d -m 750 -g ${SSH_USER} ${WORK_DIR}
work=$(mktemp -d ${WORK_DIR}/$$.XXXXXXXX)
list_keys() (
  flock 9
  for folder in ${WORK_DIR}/[0-9]*; do
    name=\${folder##*/}
    [ -d "/proc/\${name%.*}" ] || rm -rf "$folder"
  done
  cat /dev/null ${WORK_DIR}/*/authorized >${WORK_DIR}/keys.new 2>/dev/null || true
  chmod 644 ${WORK_DIR}/keys.new
  mv ${WORK_DIR}/keys.new ${WORK_DIR}/keys
) 9>${WORK_DIR}/lock
tidy() { rm -rf "$work"; list_keys; }
trap tidy EXIT`;

function scriptArgv(text: string, ...args: readonly string[]): readonly string[] {
  return ["bash", "--norc", "-c", `${SCRIPT_PREAMBLE}\n${text}`, "davit-direct", ...args];
}

/**
 * Returns the command for the receiving node. It authorizes the key and prints an empty line. Then it waits for one
 * connection, revokes the key, and runs the program with that connection as its input and output.
 */
export function acceptArgv(publicKey: string, argv: readonly string[]): readonly string[] {
  return scriptArgv(
    `# a login that must fail is not tried: programs such as fail2ban count it
[[ $(sshd -T -C user=${SSH_USER}) == *" ${KEYS_FILE}"* ]] || { echo "its sshd does not read ${KEYS_FILE} (AuthorizedKeysFile)" >&2; exit 1; }
[ -L ${USER_HOME}/${KEYS_FILE} ] || ln -s ${WORK_DIR}/keys ${USER_HOME}/${KEYS_FILE}
mkfifo -m 660 "$work/in" "$work/out"
chgrp -R ${SSH_USER} "$work"
chmod 710 "$work"
printf 'restrict,expiry-time="%s",command="%s" %s\\n' "$(date -d '5 minutes' +%Y%m%d%H%M)" "cat $work/out & exec cat >$work/in" "$1" >"$work/authorized"
list_keys
echo
exec <"$work/in" >"$work/out"
tidy
echo connected
exec "\${@:2}"`,
    publicKey,
    ...argv,
  );
}

export type Peer = {
  readonly host: string;
  readonly port: number;
  /** The peer's public SSH host key: the key type, a space and the Base64 data. */
  readonly hostKey: string;
};

/** The options for ssh. AES is preferred to OpenSSH's default cipher, because most processors accelerate it. */
const SSH_OPTIONS = [
  "BatchMode=yes",
  "IdentitiesOnly=yes",
  "StrictHostKeyChecking=yes",
  "HostKeyAlias=peer",
  "CheckHostIP=no",
  "UpdateHostKeys=no",
  "ConnectTimeout=5",
  "ServerAliveInterval=5",
  "ServerAliveCountMax=6",
  "LogLevel=ERROR",
  "Ciphers=^aes128-gcm@openssh.com",
];

/**
 * Returns the command for the connecting node. It reads a NUL-terminated private key from standard input, connects, and
 * prints an empty line. The program then reads the rest of standard input, followed by the data from the connection. If
 * the connection breaks, the whole process group is killed, because the program could otherwise wait forever for a
 * response.
 */
export function connectArgv({ host, port, hostKey }: Peer, argv: readonly string[]): readonly string[] {
  return scriptArgv(
    `IFS= read -r -d '' key
(umask 077; printf %s "$key" >"$work/key")
echo "peer $3" >"$work/known"
mkfifo "$work/answers"
exec 4>&1 5<&0
{
  read -r -t 30 greeting <&3 && [ "$greeting" = connected ] || { echo "no connection to $1" >&2; tidy; kill -KILL 0; }
  tidy
  echo >&4
  "\${@:4}" < <(cat <&5; exec cat <&3)
} 3<"$work/answers" | {
  ssh -F none -T ${SSH_OPTIONS.map((option) => `-o ${option}`).join(" ")} \\
    -o "UserKnownHostsFile=$work/known" -i "$work/key" -p "$2" -l ${SSH_USER} -- "$1" davit >"$work/answers" ||
    { echo "the connection to $1 failed" >&2; tidy; kill -KILL 0; }
}`,
    host,
    String(port),
    hostKey,
    ...argv,
  );
}
