// Upgrades an agent to the coordinator's version, or rolls it back to the previous one, and waits until the node is
// ready again. Upgrades of the same node take turns. The caller chooses the nodes and their order.

import type { JoinProgress, NodeUpgradeRequest } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import type { Node } from "#core/model/records.ts";
import type { Clock } from "#ports/clock.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { AGENT_BINARY, AGENT_UNIT_NAME } from "#ssh/base/paths.ts";
import type { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { openNodeAsRoot, updateAgent } from "#ssh/install/update-agent.ts";
import { timeoutFor } from "../agent-client/client.ts";
import type { Coordinator } from "../control/coordinator.ts";
import type { AgentBinaryProvider } from "./agent-binary.ts";

/**
 * How long to wait for a node to become ready after an upgrade. The new agent must adopt the running containers and
 * apply the network again, which is slow on a small, busy host.
 */
const READY_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 50;
/** Each poll for a node's turn also sends a line of progress to the client. */
const TURN_POLL_INTERVAL_MS = 1_000;

export type AgentUpgradesInput = {
  readonly clock: Clock;
  readonly dialPolicy: DialPolicy;
  readonly clusterKey: { readonly publicKey: string; readonly privateKey: string };
  readonly binaryFor: AgentBinaryProvider;
  readonly agentShell: (node: Node) => HostCommands;
  readonly coordinator: Pick<Coordinator, "connectionStatusOf" | "statusMessageOf">;
};

export class AgentUpgrades {
  readonly #input: AgentUpgradesInput;
  readonly #inProgress = new Set<NodeId>();

  constructor(input: AgentUpgradesInput) {
    this.#input = input;
  }

  /**
   * Resolves when the node is ready with the requested version. Does nothing if the node already runs that version.
   * After an error, call `upgrade` again to continue.
   */
  async upgrade(
    node: Node,
    request: NodeUpgradeRequest,
    report: (progress: JoinProgress) => void,
    signal: AbortSignal,
  ): Promise<void> {
    if (request.login !== undefined && isEdgeNode(node))
      throw new DavitError("invalid_input", `cannot upgrade ${node.name} with a login: it is an edge node`, {
        hint: `if its agent does not work, run \`davit node invite ${node.name}\`, and join again with a new binary`,
      });
    const reportOrCancel = (progress: JoinProgress): void => {
      if (signal.aborted)
        throw new DavitError("unavailable", `the upgrade of ${node.name} was cancelled`, {
          hint: "run the same command again to continue",
        });
      report(progress);
    };
    const waitedMs = await this.#takeTurn(node, reportOrCancel);
    try {
      if (waitedMs !== undefined)
        reportOrCancel({ step: "wait", state: "done", message: "the earlier upgrade has ended", elapsedMs: waitedMs });
      await this.#upgrade(node, request, reportOrCancel);
    } finally {
      this.#inProgress.delete(node.id);
    }
  }

  /**
   * Waits until no other upgrade of the node runs, and returns how long that took, if there was one. An interrupted
   * upgrade finishes its current step, and the user may have repeated the command by then.
   */
  async #takeTurn({ id, name }: Node, report: (progress: JoinProgress) => void): Promise<number | undefined> {
    const { clock } = this.#input;
    const startedMs = clock.bootMs();
    let waitedMs: number | undefined;
    while (this.#inProgress.has(id)) {
      const message = `wait until an earlier upgrade of ${name} ends`;
      report({ step: "wait", state: "started", message, elapsedMs: waitedMs ?? 0 });
      await clock.sleep(TURN_POLL_INTERVAL_MS);
      waitedMs = clock.bootMs() - startedMs;
    }
    this.#inProgress.add(id);
    return waitedMs;
  }

  async #upgrade(
    node: Node,
    { login, previous: usePreviousVersion = false }: NodeUpgradeRequest,
    report: (progress: JoinProgress) => void,
  ): Promise<void> {
    const { clock, clusterKey, dialPolicy, binaryFor, agentShell, coordinator } = this.#input;
    const rootAccess =
      login === undefined
        ? { shell: agentShell(node), close: () => undefined }
        : await openNodeAsRoot(node, login, clusterKey.privateKey, dialPolicy);
    let { sessionCount } = coordinator.connectionStatusOf(node.id);
    const startedMs = clock.bootMs();
    try {
      const { wasRestarted, sha256 } = await updateAgent({
        shell: rootAccess.shell,
        isInsideAgent: login === undefined,
        hasSlowLink: isEdgeNode(node),
        binaryFor: (architecture) => binaryFor(architecture, usePreviousVersion),
        clusterKey: clusterKey.publicKey,
        nowMs: () => clock.bootMs(),
        report: (progress) => {
          // Only sessions opened after the restart belong to the new agent.
          if (progress.step === "start" && progress.state === "started")
            ({ sessionCount } = coordinator.connectionStatusOf(node.id));
          report(progress);
        },
      });
      // This attempt did not restart the agent, but an earlier attempt may just have done so. Wait until the node is
      // ready, without requiring a new session.
      if (!wasRestarted) return await this.#waitUntilReady(node, sessionCount - 1);
      report({ step: "ready", state: "started", message: "wait until the node is ready again", elapsedMs: 0 });
      await this.#waitUntilReady(node, sessionCount);
      if (login === undefined) await checkInstalledBinary(agentShell(node), sha256);
    } finally {
      rootAccess.close();
    }
    const elapsedMs = clock.bootMs() - startedMs;
    report({ step: "ready", state: "done", message: `${node.name} is ready with the new agent`, elapsedMs });
  }

  async #waitUntilReady(node: Node, sessionsBefore: number): Promise<void> {
    const { id, name } = node;
    const timeoutMs = timeoutFor(node, READY_TIMEOUT_MS);
    const { clock, coordinator } = this.#input;
    const deadlineMs = clock.bootMs() + timeoutMs;
    for (;;) {
      const { sessionCount, isReadyWithRoutes } = coordinator.connectionStatusOf(id);
      if (sessionCount > sessionsBefore && isReadyWithRoutes) return;
      if (clock.bootMs() > deadlineMs) {
        const reason =
          sessionCount > sessionsBefore
            ? "its agent is connected, but its network is not ready"
            : `its agent does not answer: ${coordinator.statusMessageOf(id)}`;
        throw new DavitError("timeout", `${name} is not ready ${timeoutMs / 1_000} s after its upgrade: ${reason}`, {
          hint: `see \`davit node ls\`, and on the host: \`journalctl -u ${AGENT_UNIT_NAME}\``,
        });
      }
      await clock.sleep(POLL_INTERVAL_MS);
    }
  }
}

/**
 * Throws unless the new binary is installed. The node falls back to the previous agent if the new one does not start.
 */
async function checkInstalledBinary(shell: HostCommands, sha256: string): Promise<void> {
  const { stdout } = await shell.exec(["sha256sum", AGENT_BINARY]);
  if (stdout.startsWith(sha256)) return;
  throw new DavitError(
    "bootstrap_failed",
    `cannot upgrade ${shell.target}: the new agent did not start, so the previous one is running again`,
    { hint: `see \`journalctl -u ${AGENT_UNIT_NAME}\` on the host, then run the same command again` },
  );
}
