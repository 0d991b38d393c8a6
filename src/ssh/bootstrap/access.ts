// Join step: creates the system user `davit` and authorizes the cluster's SSH key for it. The user's own key and sudo
// are therefore needed only during the join.

import { DavitError } from "../../core/model/errors.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import { lastLine } from "../host-shell.ts";
import type { HostFacts } from "./facts.ts";
import { AGENT_BINARY, USER, USER_HOME } from "../paths.ts";
import { REMOVAL_MODES, removalRequest } from "./removal.ts";
import type { StepOutcome } from "./steps.ts";

/**
 * The commands that the cluster's key may run. Each pair has the command that the client requests and the command that
 * sshd executes. They open streams to the agent (for an sshd that forbids socket forwarding) or remove davit from the
 * host.
 */
const ALLOWED_COMMANDS: readonly (readonly [requested: string, executed: string])[] = [
  [`${AGENT_BINARY} agent dial control`, `exec ${AGENT_BINARY} agent dial control`],
  [`${AGENT_BINARY} agent dial http`, `exec ${AGENT_BINARY} agent dial http`],
  ...REMOVAL_MODES.map((mode): readonly [string, string] => [
    removalRequest(mode).argv.join(" "),
    removalRequest(mode).forcedCommand,
  ]),
];

/**
 * Builds the authorized_keys line for the cluster's key. `restrict` disables all features (terminal, agent forwarding,
 * user rc). `port-forwarding` re-enables socket forwarding and TCP forwarding; the latter lets the coordinator probe
 * other nodes through this node. Commands that are not listed above are rejected.
 */
export function authorizedKeysLine(publicKey: string): string {
  const cases = ALLOWED_COMMANDS.map(([requested, executed]) => `'${requested}') ${executed} ;;`).join(" ");
  const command = `case \\"$SSH_ORIGINAL_COMMAND\\" in ${cases} *) echo this key opens streams to the agent only >&2; exit 126 ;; esac`;
  return `restrict,port-forwarding,command="${command}" ${publicKey.trim().split(/\s+/).slice(0, 2).join(" ")} davit\n`;
}

/**
 * Creates the user and writes its authorized_keys file. The file is owned by root and world-readable, because sshd must
 * read it as `davit`, but `davit` must not be able to change it.
 */
const CREATE_USER_SCRIPT = `set -eu
export PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
getent group ${USER} >/dev/null || groupadd --system ${USER}
getent passwd ${USER} >/dev/null || useradd --system --gid ${USER} --home-dir ${USER_HOME} --no-create-home --shell /bin/sh --comment "davit cluster access" ${USER}
usermod --password '*' --shell /bin/sh --home ${USER_HOME} ${USER}
dir=$(dirname "$2")
mkdir -p "$dir"
case $dir in ${USER_HOME}/*) chmod 0755 ${USER_HOME} "$dir" ;; esac
printf %s "$1" > "$2.part"
chmod 0644 "$2.part"
mv -f "$2.part" "$2"
if command -v restorecon >/dev/null; then restorecon -R "$dir"; fi`;

/** Ensures that the cluster's key can log in as the user `davit`. */
export async function ensureAccess(
  shell: HostCommands,
  facts: HostFacts,
  publicKey: string,
): Promise<StepOutcome<void>> {
  const line = authorizedKeysLine(publicKey);
  const path = authorizedKeysPath(facts);
  if (facts.userGroups.includes(USER) && facts.installed.authorizedKeys === line.trim()) {
    return {
      value: undefined,
      message: `the user ${USER} and the cluster's key exist`,
      skipped: true,
    };
  }
  const result = await shell.exec(["sh", "-c", CREATE_USER_SCRIPT, "davit-access", line, path], { root: true });
  if (result.exitCode !== 0)
    throw new DavitError(
      "bootstrap_failed",
      `cannot create the user ${USER} on ${shell.target}: ${lastLine(result.stderr)}`,
    );
  return { value: undefined, message: `created the user ${USER}, for logins with the cluster's key` };
}

/**
 * Returns the path of the authorized_keys file that sshd reads for the user `davit`. As in sshd_config(5), %u is the
 * user, %h is the home directory, and a relative path is relative to the home directory.
 */
export function authorizedKeysPath(facts: HostFacts): string {
  const files = facts.sshd["authorizedkeysfile"] ?? [];
  const first = files.includes(".ssh/authorized_keys") ? ".ssh/authorized_keys" : (files[0] ?? ".ssh/authorized_keys");
  const path = first.replaceAll("%u", USER).replaceAll("%h", USER_HOME).replaceAll("%%", "%");
  return path.startsWith("/") ? path : `${USER_HOME}/${path}`;
}
