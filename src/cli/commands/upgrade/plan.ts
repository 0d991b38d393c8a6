// Plans `davit upgrade`, and finds all problems before anything is changed. Pure.

import type { NodeView } from "#contract/nodes/nodes.ts";
import { DavitError, type ErrorDetail } from "#core/base/errors.ts";
import { canReplaceItself, isOutdated, PREVIOUS_RELEASE, supports } from "#core/model/features.ts";
import { type Architecture, architectureOf } from "#ssh/preflight/architecture.ts";
import { UPGRADE_IN_STEPS_HINT } from "../../connection/outdated-coordinator.ts";
import type { TargetBinary } from "../../operations/install/binaries.ts";
import type { CoordinatorInstallation, FormatVersions } from "../../operations/install/coordinator-host.ts";

/** Free disk space that must remain after the binary is copied. */
const RESERVED_DISK_BYTES = 64 * 1024 * 1024;

/**
 * The action for the coordinator. `restart` means that the new binary is already installed, but the old binary is still
 * running.
 */
export type CoordinatorStep = "none" | "restart" | "replace";

/**
 * How a node is upgraded. `agent`: through the agent, with the cluster's key. `ssh`: over SSH as a user, because the
 * agent is too old. `skip`: not at all, because the node is disconnected. `background`: by the coordinator, whenever
 * the edge node is connected.
 */
export type NodeStep = { readonly node: NodeView; readonly method: "agent" | "ssh" | "skip" | "background" };

/**
 * Decides what to do with the coordinator, or returns why it cannot be upgraded. `formats` holds the versions of the
 * database schema and of the agent protocol in the new binary.
 */
export function planCoordinator(
  installation: CoordinatorInstallation,
  target: TargetBinary,
  formats: FormatVersions | undefined,
): CoordinatorStep | ErrorDetail {
  if (installation.runningHash === target.sha256) return "none";
  if (installation.systemdUnit === "")
    return {
      where: "coordinator",
      message: `it is not a systemd service, but was started with \`${installation.command}\``,
      hint: `stop it, and start the new davit with the same options (${target.path} up …). Then run \`davit upgrade\` again for the nodes. \`davit install\` makes the coordinator a service`,
    };
  if (installation.installedHash === target.sha256) return "restart";
  const { schema, protocol } = installation.installedFormats;
  if (formats !== undefined && (formats.schema < schema || !supports(formats, protocol)))
    return {
      where: "coordinator",
      message: `${target.path} is older than the installed davit`,
      hint: "run the command with the newest davit. To return to the previous version, run `davit upgrade --back`",
    };
  if (installation.debianPackage !== "")
    return {
      where: "coordinator",
      message: `${installation.binaryPath} belongs to the Debian package ${installation.debianPackage}`,
      hint: "install the package of the new version with apt. Then run `davit upgrade` again for the nodes",
    };
  if (installation.freeBytes < target.bytes + RESERVED_DISK_BYTES)
    return { where: "coordinator", ...diskSpaceProblem(installation.binaryPath, installation.freeBytes, target.bytes) };
  return "replace";
}

/** Returns one step per node, in upgrade order. Disconnected nodes and edge nodes come last. */
export function planNodes(nodes: readonly NodeView[]): readonly NodeStep[] {
  const steps = nodes.map((node): NodeStep => {
    if (node.edge !== undefined) return { node, method: "background" };
    // An agent that is incompatible with the coordinator can still be replaced over SSH.
    if (node.presence !== "ready") return { node, method: node.needsUpgrade === true ? "ssh" : "skip" };
    return { node, method: canReplaceItself(node) ? "agent" : "ssh" };
  });
  return steps.toSorted((a, b) => rank(a) - rank(b) || (a.node.name < b.node.name ? -1 : 1));
}

function rank({ method }: NodeStep): number {
  return { agent: 0, ssh: 0, skip: 1, background: 2 }[method];
}

/**
 * Returns the connected nodes that the present coordinator must upgrade first, because the new one would give them no
 * work. Edge nodes and disconnected nodes do not hold up the cluster, and get their upgrade from the new coordinator.
 */
export function findOutdatedNodes(steps: readonly NodeStep[]): readonly ErrorDetail[] {
  return steps
    .filter(({ node }) => node.edge === undefined && node.presence === "ready" && isOutdated(node))
    .map(({ node }) => ({
      where: node.name,
      message: `its agent ${node.agentVersion} is older than ${PREVIOUS_RELEASE.version}`,
      hint: UPGRADE_IN_STEPS_HINT,
    }));
}

/** Returns the problems on nodes: no binary for the architecture, or too little disk space. */
export function findNodeProblems(
  steps: readonly NodeStep[],
  targets: ReadonlyMap<Architecture | undefined, TargetBinary>,
): readonly ErrorDetail[] {
  return steps.flatMap(({ node, method }): readonly ErrorDetail[] => {
    // An edge node that has never connected has no architecture yet.
    if (method === "skip" || (method === "background" && node.platform.arch === "")) return [];
    const architecture = architectureOf(node.platform.arch);
    const target = targets.get(architecture);
    if (target === undefined)
      return [
        {
          where: node.name,
          message: `its architecture is ${node.platform.arch}, and this machine has no davit binary for that architecture`,
          hint: `put davit-linux-${architecture ?? node.platform.arch} of the same version next to the new davit`,
        },
      ];
    if (method === "background") return [];
    const freeBytes = node.measured?.diskFreeBytes ?? Infinity;
    return freeBytes < target.bytes + RESERVED_DISK_BYTES
      ? [{ where: node.name, ...diskSpaceProblem("its disk", freeBytes, target.bytes) }]
      : [];
  });
}

function diskSpaceProblem(location: string, freeBytes: number, neededBytes: number): ErrorDetail {
  const mib = (bytes: number): string => `${Math.ceil(bytes / 1024 / 1024)} MiB`;
  return {
    message: `${location} has ${mib(freeBytes)} free, and the upgrade needs ${mib(neededBytes + RESERVED_DISK_BYTES)}`,
    hint: "free some space",
  };
}

/** Throws one error with all problems, if there are any. */
export function throwIfProblems(problems: readonly ErrorDetail[]): void {
  const [first] = problems;
  if (first === undefined) return;
  throw new DavitError(
    "preflight_failed",
    `cannot upgrade, nothing was changed: ${problems.length === 1 ? `${first.where}: ${first.message}` : `${problems.length} problems`}`,
    problems.length === 1
      ? { hint: first.hint ?? "" }
      : { hint: "solve these problems, then run the same command again", details: problems },
  );
}
