// Defines `davit node add`, which joins hosts to the cluster.

import { buildCommand } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, JSON_FLAG, printResult, printJson } from "../../base/context.ts";
import { booleanFlag, repeatableFlag, stringFlag } from "../../base/flags.ts";
import { isDetached } from "../../base/poll.ts";
import { variadicRefArgument } from "../../base/refs.ts";
import {
  type JoinFlags,
  type Failure,
  describeJoinedNodes,
  joinHosts,
  isUnknownHostKeyError,
  detailsOf,
} from "../../operations/nodes/join-hosts.ts";
import { restoreProtection } from "../../operations/nodes/replace.ts";
import { type SshFlags, SSH_FLAGS, VERBOSE_FLAG, readSudoPassword } from "../../operations/nodes/ssh-flags.ts";
import { suggestRebalance } from "./suggest-rebalance.ts";

type Flags = SshFlags & JoinFlags & { readonly json: boolean };

export const nodeAdd = buildCommand<Flags, string[], CliContext>({
  docs: {
    brief: "add hosts to the cluster over SSH",
    fullDescription:
      "Checks the hosts first and reports all problems together. Then it installs Docker, if it is missing, and davit's agent. Users, ports, keys and jump hosts come from ~/.ssh/config. A host with the name or the address of a dead node replaces it, and gets its labels and roles; davit asks first. After a failure, run the same command again: it continues where it stopped.",
  },
  parameters: {
    aliases: { i: "identity", l: "label", y: "yes" },
    positional: variadicRefArgument("[user@]host[:port]", "hosts to add"),
    flags: {
      ...SSH_FLAGS,
      name: stringFlag("NAME", "name of the node (one host only); default: its host name"),
      label: repeatableFlag("K=V", "label for the node"),
      endpoint: stringFlag(
        "HOST[:PORT]",
        "address that other nodes use to reach this node, if it differs from the host's address, for example behind NAT (one host only)",
      ),
      edge: booleanFlag(
        "add a device behind NAT as an edge node (one host only); this machine must reach it and a gateway",
      ),
      site: stringFlag("SITE", "with --edge: its site; default: a site with the node's name"),
      takeOver: booleanFlag(
        "add hosts that still belong to an old davit cluster: deletes the containers of that cluster on them, keeps the volumes",
      ),
      yes: booleanFlag("replace a dead node of this name or address without asking"),
      verbose: VERBOSE_FLAG,
      json: JSON_FLAG,
    },
  },
  func: addNodes,
});

async function addNodes(this: CliContext, flags: Flags, ...hostArgs: string[]): Promise<void> {
  const targets = [...new Set(hostArgs)];
  checkFlags(flags, targets.length);
  const sudoPassword = await readSudoPassword(this, flags);
  const hosts = new Map(targets.map((target) => [target, { sudoPassword }]));
  const results = await joinHosts(this, flags, hosts);
  const { joinedNodes, failures, hasReplaced, wereKeysRejected } = results;
  if (flags.json) printJson(this, joinedNodes);
  else for (const line of describeJoinedNodes(results)) printResult(this, line);
  if (isDetached(this)) return;
  if (joinedNodes.length > 0 && !flags.edge) await restoreProtection(this, joinedNodes, hasReplaced);
  if (joinedNodes.length > 0 && !flags.json && !flags.edge) await suggestRebalance(this);
  if (failures.length === 0) return;
  if (wereKeysRejected && joinedNodes.length === 0 && failures.every(({ error }) => isUnknownHostKeyError(error)))
    throw new DavitError("ssh_failed", "no host was added: you did not accept the host keys");
  throw combineFailures(failures, targets.length);
}

function checkFlags(flags: Flags, hostCount: number): void {
  for (const flag of ["name", "endpoint", "edge"] as const)
    if (hostCount > 1 && flags[flag] !== undefined && flags[flag] !== false)
      throw new DavitError("invalid_input", `--${flag} is for one host, but several were given`);
  if (flags.site !== undefined && !flags.edge) throw new DavitError("invalid_input", "--site works only with --edge");
  if (flags.endpoint !== undefined && flags.edge)
    throw new DavitError("invalid_input", "--endpoint cannot be combined with --edge: an edge node needs no open port");
}

/**
 * Returns the error unchanged if only one host was given. Otherwise combines the errors of all failed hosts into one.
 */
function combineFailures(failures: readonly Failure[], total: number): unknown {
  const [first] = failures;
  if (failures.length === 1 && total === 1) return first?.error;
  const codes = new Set(failures.map(({ error }) => (error instanceof DavitError ? error.code : "internal")));
  const [code = "internal"] = codes;
  return new DavitError(
    codes.size === 1 ? code : "bootstrap_failed",
    `${failures.length} of ${total} hosts could not be added`,
    {
      details: failures.flatMap(detailsOf),
      hint: "fix the problems, then run the same command again: it continues with these hosts",
    },
  );
}
