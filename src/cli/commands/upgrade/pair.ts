// Runs the steps of `davit upgrade` for a pair: a primary coordinator and its standby, the two "members". The command
// reaches the machine of one member, the "own" member, and upgrades that member like a single coordinator. If the own
// member is the primary, it hands that role over when it restarts. A switch then makes the upgraded member the primary,
// which installs its version on the other machine, as `davit standby add` does. So a new version first runs as the
// standby, and the command needs no login on the other machine. Each step is derived from the versions that run now, so
// no progress is stored.

import type { StandbyView } from "#contract/cluster/standby.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { type Architecture, architectureOf } from "#ssh/preflight/architecture.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { poll } from "../../base/poll.ts";
import type { TargetBinary } from "../../operations/install/binaries.ts";
import type { CoordinatorInstallation } from "../../operations/install/coordinator-host.ts";
import { notCompleteError, progressPrinter, waitForPair } from "../../operations/standby/wait.ts";
import type { NodeUpgrader } from "./nodes.ts";
import { canSwitch, findOtherMemberProblem, needsSwitch, type Pair, planPair } from "./pair-plan.ts";
import { type CoordinatorStep, throwIfProblems } from "./plan.ts";

/** How long the check waits for members that have just restarted, for example after `apt` or an interrupted upgrade. */
const PAIRING_TIMEOUT_MS = 20_000;
const RESUME_HINT =
  "see `davit standby ls`, and `journalctl -u davit` on both machines. Then run the same command again";

/** Does nothing for a coordinator without a standby. */
export class PairUpgrade {
  readonly #context: CliContext;
  readonly #ownNodeId: string;
  readonly #targets: ReadonlyMap<Architecture | undefined, TargetBinary>;
  readonly #version: string;

  /** `version` is the version of the new binaries. */
  constructor(
    context: CliContext,
    { memberNode }: CoordinatorInstallation,
    targets: ReadonlyMap<Architecture | undefined, TargetBinary>,
    version: string,
  ) {
    this.#context = context;
    this.#ownNodeId = memberNode;
    this.#targets = targets;
    this.#version = version;
  }

  /** Returns the plan, or throws if the upgrade is blocked. `nodes` is empty if the coordinator does not answer. */
  async check(nodes: readonly NodeView[], ownStep: CoordinatorStep): Promise<Pair | undefined> {
    const pair = await this.#plan(nodes);
    if (pair === undefined) return undefined;
    const problem = findOtherMemberProblem(pair, ownStep, this.#version);
    if (problem !== undefined) throwIfProblems([problem]);
    if (!needsSwitch(pair, ownStep)) return pair;
    const client = await this.#context.client();
    const read = (): Promise<StandbyView> => client("GET /v1/standby");
    if (canSwitch(await read())) return pair;
    printInfo(this.#context, "waiting until the standby could take over …");
    const view = await poll(this.#context, { read, isDone: canSwitch, timeoutMs: PAIRING_TIMEOUT_MS });
    const message = `it could not take over: ${view.problem?.message ?? view.state}`;
    if (!canSwitch(view)) throwIfProblems([{ where: "the standby", message, hint: "see `davit standby ls`" }]);
    return pair;
  }

  /**
   * Upgrades the other member. The own member must already run the new version. `readNodes` waits until the nodes have
   * connected to the primary. Returns early after Ctrl-C.
   */
  async upgradeOther(readNodes: () => Promise<readonly NodeView[]>, upgrader: NodeUpgrader): Promise<void> {
    if (this.#ownNodeId === "") return;
    // The plan is made again, because the roles may have changed, and the coordinator may not have answered before.
    const pair = await this.#plan(await readNodes());
    if (pair === undefined) return;
    const { own, other, otherStep } = pair;
    const problem = findOtherMemberProblem(pair, "none", this.#version);
    if (problem !== undefined)
      throw new DavitError("conflict", `cannot upgrade ${problem.where}: ${problem.message}`, { hint: problem.hint });
    if (otherStep === "skip") return printInfo(this.#context, `skipped the standby: ${other.node} does not answer`);
    if (otherStep === "replace") {
      if (own.role === "standby" && !(await this.#switchTo(own.node))) return;
      await this.#replaceStandby(other.nodeId, await readNodes(), upgrader);
    }
    const client = await this.#context.client();
    if (!(await this.#waitFor("the pairing", () => client("GET /v1/standby"), canSwitch))) return;
    if (otherStep === "replace" && (await this.#plan(await readNodes()))?.otherStep !== "none")
      throw new DavitError("bootstrap_failed", `cannot upgrade the standby: ${other.node} does not run the new davit`, {
        hint: `see which binary it starts (\`systemctl cat davit\`), then run the same command again`,
      });
  }

  async #plan(nodes: readonly NodeView[]): Promise<Pair | undefined> {
    if (this.#ownNodeId === "" || nodes.length === 0) return undefined;
    const client = await this.#context.client();
    if ((await client("GET /v1/standby")).state === "none") return undefined;
    const hashFor = (nodeId: string): string | undefined =>
      this.#targets.get(architectureOf(nodes.find(({ id }) => id === nodeId)?.platform.arch ?? ""))?.sha256;
    const pair = planPair(await client("GET /v1/standby/members"), this.#ownNodeId, hashFor);
    if (pair !== undefined) return pair;
    throw new DavitError("not_supported", "cannot upgrade: the primary does not say what its standby runs", {
      hint: "run `davit standby rm NODE`, then this command on the primary's machine, then `davit standby add NODE`",
    });
  }

  /**
   * Makes the standby on `node` the primary. Repeats the request until the roles are exchanged, because a primary that
   * cannot hand over stays the primary. Returns false after Ctrl-C.
   */
  async #switchTo(node: string): Promise<boolean> {
    const client = await this.#context.client();
    printInfo(this.#context, `coordinator  switch: ${node} takes over with the new version …`);
    const readAndRequestSwitch = async (): Promise<StandbyView> => {
      const view = await client("GET /v1/standby");
      if (view.primary !== node && canSwitch(view)) await client("POST /v1/standby/switch").catch(ignoreNotYet);
      return view;
    };
    return await this.#waitFor(
      "the switch",
      readAndRequestSwitch,
      ({ state, primary }) => state !== "waiting" && primary === node,
    );
  }

  /** The standby gets its binary from the agent on its node, so that agent is upgraded first. */
  async #replaceStandby(nodeId: string, nodes: readonly NodeView[], upgrader: NodeUpgrader): Promise<void> {
    const node = nodes.find(({ id }) => id === nodeId);
    if (node === undefined) throw new DavitError("not_found", "cannot upgrade the standby: its node was removed");
    await upgrader.upgrade({ node, method: "agent" }, false);
    await (await this.#context.client()).addStandby({ node: node.id }, progressPrinter(this.#context, node.name));
  }

  /** Returns false after Ctrl-C. */
  async #waitFor(
    operation: string,
    read: () => Promise<StandbyView>,
    isDone: (view: StandbyView) => boolean,
  ): Promise<boolean> {
    const view = await waitForPair(this.#context, operation, read, isDone);
    if (view !== undefined && !isDone(view)) throw notCompleteError(operation, view, RESUME_HINT);
    if (view === undefined) printInfo(this.#context, "the upgrade is not complete: run the same command again");
    return view !== undefined;
  }
}

function ignoreNotYet(error: unknown): void {
  if (!(error instanceof DavitError && error.code === "not_yet")) throw error;
}

/** Throws if the standby runs another version than the primary. Over HTTP, the command upgrades only the nodes. */
export async function requireUpgradedStandby(context: CliContext): Promise<void> {
  const members = await (await context.client())("GET /v1/standby/members");
  const [primary, standby] = members.map(({ installation }) => installation?.version ?? "");
  if (!primary || !standby || primary === standby) return;
  throw new DavitError(
    "not_supported",
    `cannot upgrade: the standby runs davit ${standby}, and cannot be replaced over HTTP`,
    {
      hint: "run the command on the machine of the primary or the standby, or with DAVIT_HOST=ssh://user@host",
    },
  );
}
