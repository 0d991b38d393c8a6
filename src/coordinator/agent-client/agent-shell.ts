// Runs commands as root on a node through its agent. Agent upgrades use this, so they need no SSH login.

import { DavitError } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import type { HostCommandHeader } from "#core/protocol/agent-api.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { type AgentClient, timeoutFor } from "./client.ts";

const DEFAULT_TIMEOUT_MS = 60_000;
/** Extra time to wait for an unresponsive agent. Normally the agent itself kills the command at its timeout. */
const RESPONSE_GRACE_MS = 10_000;

/**
 * Returns a command runner for the node. Commands reject with `not_supported` if the agent is too old, and with
 * `unavailable` if it does not respond.
 */
export function createAgentShell(client: AgentClient, node: Node): HostCommands {
  return {
    target: node.name,
    exec: async (argv, { stdin = "", timeoutMs = DEFAULT_TIMEOUT_MS, onOutput } = {}) => {
      const header: HostCommandHeader = { argv, timeoutMs };
      const bytes = [`${JSON.stringify(header)}\n`, stdin].map((part) =>
        typeof part === "string" ? Buffer.from(part) : part,
      );
      const result = await client
        .requestJson(node, "hostCommand", { bytes }, timeoutFor(node, timeoutMs + RESPONSE_GRACE_MS))
        .catch((cause: unknown) => {
          throw commandError(`cannot run ${argv[0] ?? ""} on ${node.name}`, cause);
        });
      onOutput?.(result.stdout);
      return result;
    },
  };
}

function commandError(action: string, cause: unknown): unknown {
  if (!(cause instanceof DavitError)) return cause;
  if (cause.code === "not_found") return new DavitError("not_supported", `${action}: its agent is too old`, { cause });
  return cause.code === "unavailable" ? new DavitError("unavailable", `${action}: ${cause.message}`, { cause }) : cause;
}
