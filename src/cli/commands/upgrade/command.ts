// Defines `davit upgrade`, which upgrades the coordinator and then the agents one by one. With --back it downgrades in
// the opposite order. It runs all checks first. After an interruption, the same command resumes. If there is a standby,
// the coordinator that the command is connected to is upgraded first, then the other coordinator.

import { statSync } from "node:fs";
import { buildCommand } from "@stricli/core";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { isOutdated } from "#core/model/features.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { type Architecture, architectureOf } from "#ssh/preflight/architecture.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import { Consent, YES_FLAG } from "../../base/consent.ts";
import {
  type CliContext,
  printTargetCluster,
  printInfo,
  printResult,
  type CoordinatorHost,
} from "../../base/context.ts";
import { booleanFlag, repeatableFlag, stringFlag } from "../../base/flags.ts";
import { isDetached, poll } from "../../base/poll.ts";
import { throwIfOutdated } from "../../connection/outdated-coordinator.ts";
import { findBinary, type TargetBinary } from "../../operations/install/binaries.ts";
import {
  type CoordinatorInstallation,
  readSupportedFormats,
  readVersion,
  inspectCoordinator,
  restartCoordinator,
  startCoordinator,
  downgradeCoordinator,
} from "../../operations/install/coordinator-host.ts";
import { uploadOtherArchitectures } from "../../operations/install/other-architectures.ts";
import { tableWidth } from "../../render/table.ts";
import { throwIfStandbyExists, throwIfTargetIsOutdated } from "./back-checks.ts";
import { type LoginFlags, NodeUpgrader } from "./nodes.ts";
import { PairUpgrade, requireUpgradedStandby } from "./pair.ts";
import {
  type CoordinatorStep,
  findNodeProblems,
  findOutdatedNodes,
  type NodeStep,
  planCoordinator,
  planNodes,
  throwIfProblems,
} from "./plan.ts";
import { renderPlan } from "./render-plan.ts";

/** How long to wait for the coordinator to respond after its restart. */
const COORDINATOR_TIMEOUT_MS = 15_000;
/** How long to wait for nodes to reconnect after a restart of the coordinator. They normally connect within seconds. */
const NODE_RECONNECT_TIMEOUT_MS = 60_000;
/**
 * How long to wait for "silent" (unresponsive) nodes to become ready or to be declared lost. If it takes longer,
 * several nodes are probably disconnected at once.
 */
const UNRESPONSIVE_NODE_TIMEOUT_MS = 15_000;
const RESUME_HINT =
  "then run the same command again to continue. `davit upgrade --back` returns to the previous version";

type Flags = LoginFlags & {
  readonly binary?: string;
  readonly back: boolean;
  readonly yes: boolean;
  readonly dryRun: boolean;
  readonly sudoPasswordStdin: boolean;
};

export const upgrade = buildCommand<Flags, [], CliContext>({
  docs: {
    brief: "upgrade the coordinator, then the nodes one by one, to this version of davit",
    fullDescription:
      "Upgrades the coordinator, then the nodes one by one. Run it with the new davit, on the coordinator's machine (as root) or with DAVIT_HOST=ssh://user@host. With a standby, either machine will do, and both are upgraded. It checks everything first, shows its plan and asks. No container restarts, except those of functions with a new runtime. Connections stay open, except those to published ports over IPv6. It stops at the first problem; run it again to continue. A cluster that is older than the previous release upgrades to that release first. SSH is needed only for nodes that still run version 0.1.0: --user, --identity and --ssh-config apply to those. --back returns to the version before the last upgrade and keeps the current data.",
  },
  parameters: {
    flags: {
      back: booleanFlag("return to the version before the last upgrade"),
      dryRun: booleanFlag("check and show the plan, change nothing"),
      yes: YES_FLAG,
      binary: stringFlag("FILE", "the davit binary to install (default: this binary)"),
      user: stringFlag("NAME", "SSH user for the nodes (default: the one given to davit node add)"),
      identity: repeatableFlag("FILE", "private key file for the nodes; no other key is used"),
      sshConfig: stringFlag("FILE", "use this file instead of ~/.ssh/config"),
      sudoPasswordStdin: booleanFlag("read the sudo password from standard input"),
    },
    aliases: { y: "yes", i: "identity" },
  },
  func: runUpgrade,
});

async function runUpgrade(this: CliContext, flags: Flags): Promise<void> {
  const sudoPassword = flags.sudoPasswordStdin ? (await this.readStdin()).replace(/\r?\n$/, "") : undefined;
  const host = await this.openCoordinatorHost(sudoPassword);
  const upgrader = new NodeUpgrader(this, flags, sudoPassword);
  // Without access to the coordinator's machine, only the nodes can be upgraded.
  if (host === undefined) {
    await requireSameVersion(this);
    await requireUpgradedStandby(this);
    const steps = planNodes(await waitForSettledNodes(this));
    if (
      await presentPlan(
        this,
        flags,
        renderPlan("none", steps, undefined, tableWidth(this)),
        await areNodesUpToDate(this, steps),
      )
    )
      await upgradeNodes(this, upgrader, steps, false);
    return;
  }
  const installation = await inspectCoordinator(host);
  // An interrupted upgrade may have left the coordinator stopped. It then has a systemd unit, but no running binary.
  if (installation.systemdUnit !== "" && installation.runningHash === "")
    await startCoordinator(host.shell, installation);
  if (flags.back) return await downgradeCluster(this, flags, host, installation, upgrader);
  await upgradeCluster(this, flags, host, installation, upgrader);
}

async function upgradeCluster(
  context: CliContext,
  flags: Flags,
  host: CoordinatorHost,
  installation: CoordinatorInstallation,
  upgrader: NodeUpgrader,
): Promise<void> {
  const nodes = await listNodesIfReachable(context, installation);
  throwIfOutdated(await (await context.client())("GET /v1/version").catch(() => undefined));
  const steps = planNodes(nodes);
  const coordinatorArch = architectureOf(installation.machineArch);
  const targets = await findTargetBinaries(context, flags.binary, [
    coordinatorArch,
    ...(installation.hasX64Binary ? (["x64"] as const) : []),
    ...steps.map(({ node }) => architectureOf(node.platform.arch)),
  ]);
  const target = targets.get(coordinatorArch);
  if (target === undefined)
    throw new DavitError(
      "invalid_input",
      `cannot upgrade: this machine has no davit binary for ${installation.machineArch}`,
      {
        hint: `put davit-linux-${coordinatorArch ?? installation.machineArch} next to this program, or name it with --binary`,
      },
    );
  const stepOrProblem = planCoordinator(installation, target, await readSupportedFormats(target.path));
  const problems = [
    ...(stepOrProblem === "replace" ? findOutdatedNodes(steps) : []),
    ...findNodeProblems(steps, targets),
    ...(await upgrader.findLoginProblems(steps)),
  ];
  if (typeof stepOrProblem === "object") return throwIfProblems([stepOrProblem, ...problems]);
  throwIfProblems(problems);
  const pair = new PairUpgrade(context, installation, targets, (await readVersion(target.path)) ?? packageJson.version);
  const pairPlan = await pair.check(nodes, stepOrProblem);
  const isUpToDate =
    stepOrProblem === "none" && pairPlan?.otherStep !== "replace" && (await areNodesUpToDate(context, steps));
  if (!(await presentPlan(context, flags, renderPlan(stepOrProblem, steps, pairPlan, tableWidth(context)), isUpToDate)))
    return;
  await uploadOtherArchitectures(host, installation, targets, coordinatorArch);
  await upgradeCoordinator(context, host, installation, stepOrProblem, target);
  if (stepOrProblem !== "none") await waitForReconnect(context, nodes);
  await pair.upgradeOther(async () => {
    await waitForReconnect(context, nodes);
    return await waitForSettledNodes(context);
  }, upgrader);
  if (isDetached(context)) return;
  // Plan again, because nodes may have come or gone meanwhile.
  await upgradeNodes(context, upgrader, planNodes(await waitForSettledNodes(context)), false);
}

async function upgradeCoordinator(
  context: CliContext,
  { shell }: CoordinatorHost,
  installation: CoordinatorInstallation,
  step: CoordinatorStep,
  { path }: TargetBinary,
): Promise<void> {
  if (step === "replace") {
    printInfo(context, `coordinator  upload: copying the new davit to ${shell.target} …`);
    const { compressBinary, uploadBinary } = await import("#ssh/install/binary.ts");
    await uploadBinary(shell, installation.binaryPath, await compressBinary(path));
  }
  if (step === "none") return printInfo(context, "coordinator  nothing to do: it has this version");
  printInfo(context, "coordinator  restart: containers and nodes keep running …");
  await restartCoordinator(shell, installation);
}

async function downgradeCluster(
  context: CliContext,
  flags: Flags,
  host: CoordinatorHost,
  installation: CoordinatorInstallation,
  upgrader: NodeUpgrader,
): Promise<void> {
  if (installation.systemdUnit === "" || !installation.hasPreviousBinary) {
    if (installation.systemdUnit !== "" && (await hasDifferentBinary(context, flags, installation)))
      return printResult(context, "nothing to do: the coordinator does not run this version of davit");
    throw new DavitError("not_found", "cannot return to the previous version: it is not on the coordinator's machine", {
      hint:
        installation.systemdUnit === ""
          ? "the coordinator is not a systemd service: stop it and start the older davit. It works with the agents of this version"
          : `\`davit upgrade\` and \`davit install\` keep it as ${installation.binaryPath}.previous`,
    });
  }
  if (installation.isPreviousBinaryBroken)
    throw new DavitError(
      "conflict",
      `cannot return to the previous version: ${installation.binaryPath}.previous does not run`,
      {
        hint: "nothing was changed. Put the binary of the previous release at that path, then run the same command again",
      },
    );
  const formats = installation.previousFormats;
  throwIfTargetIsOutdated(`${installation.binaryPath}.previous`, formats);
  await throwIfStandbyExists(context);
  const nodes = await listNodesIfReachable(context, installation);
  // Outdated agents never got this version.
  const steps = planNodes(nodes).filter(
    ({ method, node }) => (method === "agent" || method === "skip") && !isOutdated(node),
  );
  const isPackaged = installation.debianPackage !== "";
  if (
    !(await presentPlan(
      context,
      flags,
      renderPlan(isPackaged ? "package" : "replace", steps, undefined, tableWidth(context)),
    ))
  )
    return;
  await upgradeNodes(context, upgrader, steps, true);
  // Edge nodes get the version that the coordinator has, so they come after it.
  const edgeSteps = planNodes(nodes).filter(({ method }) => method === "background");
  if (isPackaged)
    return printResult(
      context,
      `the nodes have the previous version. Now install that version of the package ${installation.debianPackage} with apt${edgeSteps.length === 0 ? "" : ", and then run `davit upgrade` for the edge nodes"}`,
    );
  printInfo(context, "coordinator  restart: returning to the previous version with the current data …");
  await downgradeCoordinator(host.shell, installation, formats.schema);
  await waitForReconnect(context, nodes);
  await upgradeNodes(context, upgrader, edgeSteps, true);
  printResult(context, "the previous version is running again");
}

/**
 * Returns true if the coordinator's installed binary differs from this version, as after an interrupted `upgrade
 * --back`.
 */
async function hasDifferentBinary(
  context: CliContext,
  { binary }: Flags,
  { machineArch, installedHash }: CoordinatorInstallation,
): Promise<boolean> {
  const coordinatorArch = architectureOf(machineArch);
  const target = (await findTargetBinaries(context, binary, [coordinatorArch])).get(coordinatorArch);
  return target !== undefined && target.sha256 !== installedHash;
}

async function upgradeNodes(
  context: CliContext,
  upgrader: NodeUpgrader,
  steps: readonly NodeStep[],
  isDowngrade: boolean,
): Promise<void> {
  for (const step of steps.filter(({ method }) => method !== "skip")) {
    try {
      await upgrader.upgrade(step, isDowngrade);
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
      throw new DavitError(error.code, error.message, {
        hint: error.hint === undefined ? RESUME_HINT : `${error.hint}; ${RESUME_HINT}`,
        details: error.details,
        cause: error,
      });
    }
  }
  const disconnectedNodes = steps.filter(({ method }) => method === "skip").map(({ node }) => node.name);
  const edgeNodeCount = steps.filter(({ method }) => method === "background").length;
  if (edgeNodeCount > 0)
    printInfo(
      context,
      "edge nodes get the coordinator's version in the background, when they are connected: see `davit node ls`",
    );
  if (disconnectedNodes.length > 0)
    printInfo(
      context,
      `skipped these nodes, because they are not connected: ${disconnectedNodes.join(", ")}. Run the same command again when they are back`,
    );
  else if (!isDowngrade)
    printResult(context, `the coordinator and all ${edgeNodeCount === 0 ? "" : "other "}nodes run this version`);
}

/**
 * Throws unless the coordinator already runs this version. Without root on the coordinator's machine, this command can
 * only upgrade nodes to the coordinator's version.
 */
async function requireSameVersion(context: CliContext): Promise<void> {
  const client = await context.client();
  const { version, protocol } = await client("GET /v1/version");
  if (version === packageJson.version && protocol === PROTOCOL_VERSION) return;
  throwIfOutdated({ version, protocol });
  throw new DavitError(
    "not_supported",
    `cannot upgrade: the coordinator runs davit ${version}, and cannot be replaced over HTTP`,
    {
      hint: "run the command on the coordinator's machine, or with DAVIT_HOST=ssh://user@host",
    },
  );
}

async function findTargetBinaries(
  context: CliContext,
  binaryFlag: string | undefined,
  architectures: readonly (Architecture | undefined)[],
): Promise<ReadonlyMap<Architecture | undefined, TargetBinary>> {
  const { hashOfFile } = await import("#ssh/install/binary.ts");
  const targets = new Map<Architecture | undefined, TargetBinary>();
  for (const architecture of new Set(architectures)) {
    const path = architecture === undefined ? undefined : findBinary(architecture, binaryFlag, context.cwd);
    if (path !== undefined)
      targets.set(architecture, { path, sha256: await hashOfFile(path), bytes: statSync(path).size });
  }
  return targets;
}

/**
 * Waits until every node of the main site is either ready or lost, and returns the nodes. After the coordinator or an
 * agent starts, a node can briefly be neither.
 */
async function waitForSettledNodes(context: CliContext): Promise<readonly NodeView[]> {
  const client = await context.client();
  return await poll(context, {
    read: () => client("GET /v1/nodes"),
    isDone: (nodes) => nodes.every(({ presence, edge }) => presence !== "silent" || edge !== undefined),
    timeoutMs: UNRESPONSIVE_NODE_TIMEOUT_MS,
  });
}

/**
 * Lists the nodes. If the coordinator is a systemd service and does not respond, it returns an empty list instead of
 * failing. The command then continues, because another version may fix the coordinator.
 */
async function listNodesIfReachable(
  context: CliContext,
  { systemdUnit }: CoordinatorInstallation,
): Promise<readonly NodeView[]> {
  if (systemdUnit === "") return await waitForSettledNodes(context);
  const nodesOrReason = await poll(context, {
    read: () => waitForSettledNodes(context).catch(reasonOf),
    isDone: (result) => typeof result !== "string",
    timeoutMs: COORDINATOR_TIMEOUT_MS,
  });
  if (typeof nodesOrReason !== "string") return nodesOrReason;
  printInfo(context, `the coordinator does not answer (${nodesOrReason}); davit replaces it anyway`);
  return [];
}

/** Waits until the coordinator responds, and the main site's nodes that were ready are ready again. */
async function waitForReconnect(context: CliContext, nodesBefore: readonly NodeView[]): Promise<void> {
  const client = await context.client();
  const expectedNames = nodesBefore
    .filter(({ presence, edge }) => presence === "ready" && edge === undefined)
    .map(({ name }) => name);
  const missingNodesOrError = await poll(context, {
    read: () =>
      client("GET /v1/nodes").then(
        (nodes) => nodes.filter(({ name, presence }) => expectedNames.includes(name) && presence !== "ready"),
        reasonOf,
      ),
    isDone: ({ length }) => length === 0,
    timeoutMs: NODE_RECONNECT_TIMEOUT_MS,
  });
  if (missingNodesOrError.length === 0) return;
  throw new DavitError(
    "timeout",
    typeof missingNodesOrError === "string"
      ? `the coordinator does not answer after the upgrade: ${missingNodesOrError}`
      : `nodes that are not ready after the upgrade: ${missingNodesOrError.map(({ name, message }) => `${name} (${message})`).join(", ")}`,
    { hint: `see \`journalctl -u davit\` on the coordinator's machine; ${RESUME_HINT}` },
  );
}

/**
 * Returns true if all connected nodes report the coordinator's version. The upgrade is still requested for each node,
 * because only the coordinator can distinguish two builds of the same version.
 */
async function areNodesUpToDate(context: CliContext, steps: readonly NodeStep[]): Promise<boolean> {
  const { version, protocol } = await (await context.client())("GET /v1/version");
  return steps.every(
    ({ node, method }) => method === "skip" || (node.agentVersion === version && node.protocol === protocol),
  );
}

/** Prints the plan, and gets the consent to it unless everything is up to date. Returns false for a dry run. */
async function presentPlan(context: CliContext, flags: Flags, plan: string, isUpToDate = false): Promise<boolean> {
  printTargetCluster(context);
  printResult(context, plan);
  if (flags.dryRun) return false;
  if (!isUpToDate) await new Consent(context, flags).approve("Continue?");
  return true;
}
