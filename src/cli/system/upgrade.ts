// Defines `davit upgrade`, which upgrades the coordinator and then the agents one by one. With --back it downgrades in
// the opposite order. It runs all checks first. After an interruption, the same command resumes.

import { statSync } from "node:fs";
import { buildCommand } from "@stricli/core";
import packageJson from "../../../package.json" with { type: "json" };
import type { NodeView } from "../../contract/nodes.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import { PROTOCOL_VERSION } from "../../core/protocol/frames.ts";
import { unknownToAgent } from "../../core/protocol/unknown-to-agent.ts";
import { type Architecture, architectureOf } from "../../ssh/bootstrap/architecture.ts";
import { type CliContext, isConfirmed, note, say } from "../context.ts";
import { poll } from "../poll.ts";
import { renderTable } from "../render/table.ts";
import { findBinary } from "../upgrade/binaries.ts";
import {
  type CoordinatorFacts,
  type CoordinatorHost,
  formatsOf,
  lookAtCoordinator,
  restartCoordinator,
  startCoordinator,
  takeCoordinatorBack,
} from "../upgrade/coordinator-host.ts";
import { type LoginFlags, NodeUpgrades } from "../upgrade/nodes.ts";
import {
  type CoordinatorStep,
  faultsOfNodes,
  type NodeStep,
  planCoordinator,
  planNodes,
  refuseIf,
  type Target,
} from "../upgrade/plan.ts";

/** How long to wait for the coordinator to respond after its restart. */
const ANSWER_MS = 15_000;
/** How long to wait for nodes to reconnect after a restart of the coordinator. They normally connect within seconds. */
const NODES_BACK_MS = 60_000;
/**
 * A node that stays silent longer than this without being marked as lost is probably disconnected together with other
 * nodes.
 */
const SILENT_MS = 15_000;
const CONTINUE = "then run the same command again to continue. davit upgrade --back returns to the previous version";

type Flags = LoginFlags & {
  readonly binary?: string;
  readonly back: boolean;
  readonly yes: boolean;
  readonly dryRun: boolean;
  readonly sudoPasswordStdin: boolean;
};

const text = { kind: "parsed", parse: String, optional: true } as const;

export const upgrade = buildCommand<Flags, [], CliContext>({
  docs: {
    brief: "upgrade the coordinator, then the nodes one by one, to this version of davit",
    fullDescription:
      "Upgrades the coordinator, then the nodes one by one. Run it with the new davit, on the coordinator's machine (as root) or with DAVIT_HOST=ssh://user@host. It checks everything first, shows its plan and asks. No container restarts, and connections stay open. It stops at the first problem; run it again to continue. SSH is needed only for nodes that still run version 0.1.0: --user, --identity and --ssh-config apply to those. --back returns to the version before the last upgrade and keeps the current data.",
  },
  parameters: {
    flags: {
      back: { kind: "boolean", brief: "return to the version before the last upgrade", default: false },
      dryRun: { kind: "boolean", brief: "check and show the plan, change nothing", default: false },
      yes: { kind: "boolean", brief: "do not ask for confirmation", default: false },
      binary: { ...text, brief: "new davit (default: the one that runs this command)", placeholder: "FILE" },
      user: {
        ...text,
        brief: "SSH user for the nodes (default: the one given to davit node add)",
        placeholder: "NAME",
      },
      identity: {
        ...text,
        variadic: true,
        brief: "private key file for the nodes; no other key is used",
        placeholder: "FILE",
      },
      sshConfig: { ...text, brief: "use this file instead of ~/.ssh/config", placeholder: "FILE" },
      sudoPasswordStdin: { kind: "boolean", brief: "read the sudo password from standard input", default: false },
    },
    aliases: { y: "yes", i: "identity" },
  },
  func: run,
});

async function run(this: CliContext, flags: Flags): Promise<void> {
  const sudoPassword = flags.sudoPasswordStdin ? (await this.readStdin()).replace(/\r?\n$/, "") : undefined;
  const host = await this.coordinatorHost(sudoPassword);
  const upgrades = new NodeUpgrades(this, flags, sudoPassword);
  if (host === undefined) {
    await checkVersion(this);
    const steps = planNodes(await settledNodes(this));
    if (await isAgreed(this, flags, renderPlan("none", steps), await areCurrent(this, steps)))
      await upgradeNodes(this, upgrades, steps, false);
    return;
  }
  const facts = await lookAtCoordinator(host);
  // An interrupted upgrade may have left the coordinator stopped.
  if (facts.unit !== "" && facts.running === "") await startCoordinator(host.shell, facts);
  if (flags.back) return await goBack(this, flags, host, facts, upgrades);
  await goForward(this, flags, host, facts, upgrades);
}

async function goForward(
  context: CliContext,
  flags: Flags,
  host: CoordinatorHost,
  facts: CoordinatorFacts,
  upgrades: NodeUpgrades,
): Promise<void> {
  const nodes = await nodesNow(context, facts);
  const steps = planNodes(nodes);
  const own = architectureOf(facts.machine);
  const targets = await findTargets(context, flags.binary, [
    own,
    ...steps.map(({ node }) => architectureOf(node.platform.arch)),
  ]);
  const target = targets.get(own);
  if (target === undefined)
    throw new DavitError("invalid_input", `cannot upgrade: there is no davit for ${facts.machine} on this machine`, {
      wayOut: `put davit-linux-${own ?? facts.machine} next to this program, or name it with --binary`,
    });
  const step = planCoordinator(facts, target, await formatsOf(target.path));
  const faults = [...faultsOfNodes(steps, targets), ...(await upgrades.faults(steps))];
  if (typeof step === "object") return refuseIf([step, ...faults]);
  refuseIf(faults);
  const isDone = step === "none" && (await areCurrent(context, steps));
  if (!(await isAgreed(context, flags, renderPlan(step, steps), isDone))) return;
  await bringOthers(host, facts, targets, own);
  await upgradeCoordinator(context, host, facts, step, target);
  if (step !== "none") await untilBack(context, nodes);
  // Plan again, because the previous coordinator could not report on some agents.
  await upgradeNodes(context, upgrades, planNodes(await settledNodes(context)), false);
}

async function upgradeCoordinator(
  context: CliContext,
  { shell }: CoordinatorHost,
  facts: CoordinatorFacts,
  step: CoordinatorStep,
  { path }: Target,
): Promise<void> {
  if (step === "replace") {
    note(context, `coordinator  upload: copying the new davit to ${shell.target} …`);
    const { packBinary, uploadBinary } = await import("../../ssh/bootstrap/binary.ts");
    await uploadBinary(shell, facts.binary, await packBinary(path));
  }
  if (step === "none") return note(context, "coordinator  nothing to do: it has this version");
  note(context, "coordinator  restart: containers and nodes keep running …");
  await restartCoordinator(shell, facts);
}

/** Uploads the binaries for nodes with other CPU architectures, next to the coordinator's binary. */
async function bringOthers(
  { shell }: CoordinatorHost,
  { binary, package: owner }: CoordinatorFacts,
  targets: ReadonlyMap<Architecture | undefined, Target>,
  own: Architecture | undefined,
): Promise<void> {
  // A package already contains these binaries.
  if (binary === "" || owner !== "") return;
  for (const [architecture, { path, sha256 }] of targets) {
    if (architecture === own || architecture === undefined) continue;
    const place = `${binary.slice(0, binary.lastIndexOf("/"))}/davit-linux-${architecture}`;
    const { stdout } = await shell.exec(["sha256sum", place], { root: true });
    if (stdout.startsWith(sha256)) continue;
    const { packBinary, uploadBinary } = await import("../../ssh/bootstrap/binary.ts");
    await uploadBinary(shell, place, await packBinary(path), { isForHost: false });
  }
}

async function goBack(
  context: CliContext,
  flags: Flags,
  host: CoordinatorHost,
  facts: CoordinatorFacts,
  upgrades: NodeUpgrades,
): Promise<void> {
  if (facts.unit === "" || !facts.hasPrevious) {
    if (facts.unit !== "" && (await hasOther(context, flags, facts)))
      return say(context, "nothing to do: the coordinator does not run this version of davit");
    throw new DavitError("not_found", "cannot return to the previous version: it is not on the coordinator's machine", {
      wayOut:
        facts.unit === ""
          ? "the coordinator is not a systemd service: stop it and start the older davit. It works with the agents of this version"
          : `davit upgrade and davit install keep it as ${facts.binary}.previous`,
    });
  }
  const formats = facts.previousFormats;
  const nodes = await nodesNow(context, facts);
  await checkServices(context, nodes, formats.protocol);
  // Agents that report no protocol already have the previous version.
  const steps = planNodes(nodes).filter(
    ({ way, node }) => way === "agent" || (way === "away" && node.protocol !== undefined),
  );
  const isPackaged = facts.package !== "";
  if (!(await isAgreed(context, flags, renderPlan(isPackaged ? "package" : "replace", steps)))) return;
  await upgradeNodes(context, upgrades, steps, true);
  if (isPackaged)
    return say(
      context,
      `the nodes have the previous version. Now install that version of the package ${facts.package} with apt`,
    );
  note(context, "coordinator  restart: returning to the previous version with the current data …");
  await takeCoordinatorBack(host.shell, facts, formats.schema);
  await untilBack(context, nodes);
  say(context, "the previous version is running again");
}

/**
 * Returns true if the coordinator's installed binary differs from this version, as after an interrupted `upgrade
 * --back`.
 */
async function hasOther(
  context: CliContext,
  { binary }: Flags,
  { machine, installed }: CoordinatorFacts,
): Promise<boolean> {
  const own = architectureOf(machine);
  const target = (await findTargets(context, binary, [own])).get(own);
  return target !== undefined && target.sha256 !== installed;
}

/** Refuses the downgrade if a service uses a feature that the older version does not support. */
async function checkServices(context: CliContext, nodes: readonly NodeView[], protocol: number): Promise<void> {
  if (nodes.length === 0) return;
  const client = await context.client();
  const services = await Promise.all(
    (await client("GET /v1/services")).map(({ id }) => client("GET /v1/services/{ref}", { ref: id })),
  );
  refuseIf(
    services.flatMap(({ name, spec }) => {
      const unknown = unknownToAgent(protocol, spec.template);
      if (unknown === undefined) return [];
      const message = `the previous version does not know ${unknown}`;
      return [{ where: name, message, wayOut: "change or remove the service first" }];
    }),
  );
}

async function upgradeNodes(
  context: CliContext,
  upgrades: NodeUpgrades,
  steps: readonly NodeStep[],
  previous: boolean,
): Promise<void> {
  for (const step of steps.filter(({ way }) => way !== "away")) {
    try {
      await upgrades.upgrade(step, previous);
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
      throw new DavitError(error.code, error.message, {
        wayOut: error.wayOut === undefined ? CONTINUE : `${error.wayOut}; ${CONTINUE}`,
        details: error.details,
        cause: error,
      });
    }
  }
  const away = steps.filter(({ way }) => way === "away").map(({ node }) => node.name);
  if (away.length > 0)
    note(context, `not connected, so not changed: ${away.join(", ")}. Run the same command again when they are back`);
  else if (!previous) say(context, "the coordinator and all nodes run this version");
}

/**
 * Throws unless the coordinator already runs this version. Without root on the coordinator's machine, only nodes can be
 * upgraded, and only to the coordinator's version.
 */
async function checkVersion(context: CliContext): Promise<void> {
  const client = await context.client();
  const { version, protocol } = await client("GET /v1/version");
  if (version === packageJson.version && protocol === PROTOCOL_VERSION) return;
  throw new DavitError(
    "not_supported",
    `cannot upgrade: the coordinator runs davit ${version}, and cannot be replaced over HTTP`,
    {
      wayOut: "run the command on the coordinator's machine, or with DAVIT_HOST=ssh://user@host",
    },
  );
}

async function findTargets(
  context: CliContext,
  named: string | undefined,
  architectures: readonly (Architecture | undefined)[],
): Promise<ReadonlyMap<Architecture | undefined, Target>> {
  const { hashOfFile } = await import("../../ssh/bootstrap/binary.ts");
  const targets = new Map<Architecture | undefined, Target>();
  for (const architecture of new Set(architectures)) {
    const path = architecture === undefined ? undefined : findBinary(architecture, named, context.cwd);
    if (path !== undefined)
      targets.set(architecture, { path, sha256: await hashOfFile(path), bytes: statSync(path).size });
  }
  return targets;
}

/**
 * Returns the nodes once each is either ready or lost. After the coordinator or an agent starts, a node can briefly be
 * neither.
 */
async function settledNodes(context: CliContext): Promise<readonly NodeView[]> {
  const client = await context.client();
  return await poll(context, {
    read: () => client("GET /v1/nodes"),
    isDone: (nodes) => nodes.every(({ presence }) => presence !== "silent"),
    timeoutMs: SILENT_MS,
  });
}

/**
 * Lists the nodes. Returns an empty list if the coordinator is a systemd service and does not respond, because changing
 * its version may fix it.
 */
async function nodesNow(context: CliContext, { unit }: CoordinatorFacts): Promise<readonly NodeView[]> {
  if (unit === "") return await settledNodes(context);
  const nodesOrReason = await poll(context, {
    read: () => settledNodes(context).catch(reasonOf),
    isDone: (answer) => typeof answer !== "string",
    timeoutMs: ANSWER_MS,
  });
  if (typeof nodesOrReason !== "string") return nodesOrReason;
  note(context, `the coordinator does not answer (${nodesOrReason}); davit replaces it anyway`);
  return [];
}

/** Waits until the coordinator responds, and all nodes that were ready before are ready again. */
async function untilBack(context: CliContext, before: readonly NodeView[]): Promise<void> {
  const client = await context.client();
  const wanted = before.filter(({ presence }) => presence === "ready").map(({ name }) => name);
  const missing = await poll(context, {
    read: () =>
      client("GET /v1/nodes").then(
        (nodes) => nodes.filter(({ name, presence }) => wanted.includes(name) && presence !== "ready"),
        reasonOf,
      ),
    isDone: ({ length }) => length === 0,
    timeoutMs: NODES_BACK_MS,
  });
  if (missing.length === 0) return;
  throw new DavitError(
    "timeout",
    typeof missing === "string"
      ? `the coordinator does not answer after the upgrade: ${missing}`
      : `nodes that are not ready after the upgrade: ${missing.map(({ name, message }) => `${name} (${message})`).join(", ")}`,
    { wayOut: `see journalctl -u davit on the coordinator's machine; ${CONTINUE}` },
  );
}

const COORDINATOR_WORDS: Readonly<Record<CoordinatorStep | "package", string>> = {
  package: "install the previous version of its package yourself, afterwards",
  none: "nothing to do: it already has this version",
  restart: "restart: the version is already installed",
  replace: "replace and restart",
};
const NODE_WORDS: Readonly<Record<NodeStep["way"], string>> = {
  agent: "replace and restart the agent, unless it already has this version",
  login: "the same, over SSH with your keys",
  away: "not connected: skip",
};

function renderPlan(step: keyof typeof COORDINATOR_WORDS, steps: readonly NodeStep[]): string {
  const rows = steps.map(({ node, way }) => [node.name, node.agentVersion, NODE_WORDS[way]]);
  const table = renderTable(["WHERE", "VERSION", "WHAT"], [["coordinator", "", COORDINATOR_WORDS[step]], ...rows]);
  return `${table}\nNodes are changed one after the other. No container restarts. Only functions are updated, if their runtime changes.`;
}

/**
 * Returns true if all connected nodes report the coordinator's version. The upgrade is still requested for each node,
 * because only the coordinator can distinguish two builds of the same version.
 */
async function areCurrent(context: CliContext, steps: readonly NodeStep[]): Promise<boolean> {
  const { version, protocol } = await (await context.client())("GET /v1/version");
  return steps.every(
    ({ node, way }) => way === "away" || (node.agentVersion === version && node.protocol === protocol),
  );
}

/**
 * Prints the plan and returns whether to proceed. Does not ask with --dry-run or --yes, or if everything is up to date.
 */
async function isAgreed(context: CliContext, flags: Flags, plan: string, isDone = false): Promise<boolean> {
  say(context, plan);
  if (flags.dryRun) return false;
  if (flags.yes || isDone) return true;
  if (await isConfirmed(context, "Continue?", "review the plan with --dry-run, then run the command again with --yes"))
    return true;
  note(context, "nothing was changed");
  return false;
}
