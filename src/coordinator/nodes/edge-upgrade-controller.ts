// Upgrades the agents of edge nodes in the background, after `davit upgrade` has requested it. A node that is offline
// gets its upgrade when it is back. The nodes of a site share one link, so they are upgraded one after the other.

import type { JoinProgress } from "#contract/nodes/nodes.ts";
import { DavitError, type ErrorCode, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import { endEdgeUpgrade } from "#core/commands/nodes/edge-upgrades.ts";
import type { Node } from "#core/model/records.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { AgentUpgrades } from "./agent-upgrades.ts";

/** These failures do not depend on the link. Another attempt would only use up a metered link's data. */
const PERMANENT_ERROR_CODES: ReadonlySet<ErrorCode> = new Set(["bootstrap_failed", "preflight_failed"]);

export type EdgeUpgradeInput = {
  readonly upgrades: Pick<AgentUpgrades, "upgrade">;
  readonly commandContext: () => CommandContext;
};

export class EdgeUpgradeController extends Controller {
  readonly #input: EdgeUpgradeInput;
  readonly #progress = new Map<NodeId, string>();
  readonly #busySites = new Set<string>();
  readonly #stopping = new AbortController();

  constructor(context: ControllerContext, input: EdgeUpgradeInput) {
    super(context, { name: "edge upgrades", wakeOn: "any change" });
    this.#input = input;
  }

  /** Returns the current step of a node's upgrade, or why its last attempt was interrupted. */
  progressOf(id: NodeId): string | undefined {
    return this.#progress.get(id);
  }

  override stop(): void {
    super.stop();
    this.#stopping.abort();
  }

  protected override reconcile(): NextRunMs {
    const { state } = this.context.queue;
    for (const node of state.node.values()) {
      const { site = "", upgrade } = node.edge ?? {};
      if (upgrade === undefined || upgrade.error !== undefined || this.#busySites.has(site)) continue;
      // The failures while a device was off must not delay the first attempt after its boot.
      const key = `${node.id} ${state.nodeStatus.get(node.id)?.bootId ?? ""}`;
      if (this.context.worldOf(state).presence.get(node.id) === "ready")
        this.jobs.run(key, () => this.#upgrade(node, site));
    }
    return undefined;
  }

  async #upgrade(node: Node, site: string): Promise<Retry | undefined> {
    const { upgrades, commandContext } = this.#input;
    const report = ({ message }: JoinProgress): void => void this.#progress.set(node.id, message);
    let reason: string | undefined;
    this.#busySites.add(site);
    this.#progress.set(node.id, "connect to the node");
    try {
      await upgrades.upgrade(node, {}, report, this.#stopping.signal);
    } catch (error) {
      reason = reasonOf(error);
      this.context.log.warn("cannot upgrade an edge node", { node: node.name, reason });
      this.#progress.set(
        node.id,
        `it was interrupted, and continues within a minute once the node is ready: ${reason}`,
      );
      if (!(error instanceof DavitError && PERMANENT_ERROR_CODES.has(error.code))) return { reason };
    } finally {
      this.#busySites.delete(site);
    }
    this.#progress.delete(node.id);
    await this.context.queue.commit((state) => endEdgeUpgrade(node.id, reason)(state, commandContext()));
    return undefined;
  }
}
