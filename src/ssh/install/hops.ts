// Join step: authorizes the cluster's key on each jump host (ProxyJump) on the way to a node, for port forwarding only.

import { DavitError } from "#core/base/errors.ts";
import { scriptArgv, lastLine } from "../base/script.ts";
import type { StepRunner } from "../base/steps.ts";
import type { SshTarget } from "../base/target.ts";
import type { Connection } from "../connection/connection.ts";
import { SshHostShell } from "../shell/host-shell.ts";
import authorizeKeyScript from "./authorize-jump-key.sh" with { type: "text" };

/** A jump host, with the host key that later connections expect. */
export type PinnedHop = SshTarget & { readonly hostKey: string };

/**
 * Returns the authorized_keys line for a jump host. The line has a forced command that deletes the line itself, so
 * running any command with this key revokes it. That lets `davit node rm` remove the key without the user's login. Port
 * forwarding runs no command.
 */
export function jumpKeyLine(publicKey: string): string {
  const [type = "", key = ""] = publicKey.trim().split(/\s+/);
  const command = `sed -i --follow-symlinks /${key.replaceAll(/\W/g, ".")}/d .ssh/authorized_keys`;
  return `restrict,port-forwarding,command="${command}" ${type} ${key} davit`;
}

/**
 * Authorizes the cluster's key on the jump hosts and returns them with their host keys. Runs one step per jump host.
 */
export async function authorizeKeyOnJumpHosts(
  steps: StepRunner,
  hops: readonly Connection[],
  publicKey: string,
): Promise<readonly PinnedHop[]> {
  const [, key = ""] = publicKey.trim().split(/\s+/);
  const line = jumpKeyLine(publicKey);
  for (const hop of hops) {
    await steps.run("hop", `allow the cluster's key to connect through ${hop.target.host}`, async () => {
      const shell = new SshHostShell(hop, { rootAccess: "is-root" });
      const result = await shell.exec(scriptArgv("davit-hop", authorizeKeyScript, key, line));
      if (result.exitCode !== 0)
        throw new DavitError(
          "bootstrap_failed",
          `cannot write authorized_keys on ${shell.target}: ${lastLine(result.stderr)}`,
        );
      const isAlreadyAuthorized = result.stdout.trim() === "there";
      const message = isAlreadyAuthorized
        ? `${shell.target} has the cluster's key`
        : `${shell.target} allows connections to other hosts with the cluster's key, and nothing else`;
      return { value: undefined, message, skipped: isAlreadyAuthorized };
    });
  }
  return hops.map(({ target, hostKey }) => ({ ...target, hostKey }));
}
