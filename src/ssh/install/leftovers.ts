// Join step: removes what is left on a host from an earlier cluster membership: the agent, containers and network. Such
// leftovers exist if a node was removed while its host was offline. Without this step, old containers would run next to
// the new ones, and the preflight checks would mistake the leftovers for unrelated software. Volumes are kept.

import { DavitError } from "#core/base/errors.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { DAVIT_INTERFACES } from "../base/paths.ts";
import { scriptArgv } from "../base/script.ts";
import type { StepOutcome } from "../base/steps.ts";
import { parseNodeFile, type ClusterMembership } from "../host-files/node-file.ts";
import { REMOVAL_FAILURE_LINE, REMOVAL_SCRIPT } from "../host-files/removal.ts";
import type { HostFacts } from "../preflight/facts.ts";

/**
 * Returns the host's previous node ID if its node.json names a removed node of this cluster, and undefined otherwise.
 */
export function previousNodeIdOf(
  { davitInstallation }: HostFacts,
  { clusterId, removedNodeIds }: ClusterMembership,
): string | undefined {
  const node = parseNodeFile(davitInstallation.nodeFileText);
  if (node === undefined || node.clusterId !== clusterId) return undefined;
  // Check `formerId` too. If an earlier join was interrupted, it may have written a new `nodeId` and moved the old one
  // to `formerId`.
  return [node.nodeId, node.formerId].find((id) => id !== undefined && removedNodeIds?.has(id) === true);
}

/**
 * Returns the name of the node that the host was cloned from, or undefined. A host is a clone if it has the identity of
 * a connected node, but the coordinator is not connected to this host.
 */
export function cloneSourceNameOf(
  { davitInstallation }: HostFacts,
  { nodeNamesById, connectedNodeIds }: ClusterMembership,
): string | undefined {
  const node = parseNodeFile(davitInstallation.nodeFileText);
  if (node === undefined || davitInstallation.isCoordinatorConnected || connectedNodeIds?.has(node.nodeId) !== true)
    return undefined;
  return nodeNamesById.get(node.nodeId);
}

/**
 * Returns whether a host has leftovers of an earlier membership. An interrupted join has no leftovers, because its
 * agent had no tasks yet. Leftovers of another cluster count only with `--take-over`, and never while that cluster's
 * coordinator is connected.
 */
export function hasLeftovers(facts: HostFacts, membership: ClusterMembership): boolean {
  if (cloneSourceNameOf(facts, membership) !== undefined) return true;
  const node = parseNodeFile(facts.davitInstallation.nodeFileText);
  if (node === undefined || membership.nodeNamesById.has(node.nodeId)) return false;
  if (node.clusterId !== membership.clusterId)
    return membership.takesOver === true && !facts.davitInstallation.isCoordinatorConnected;
  const hasNetwork = facts.networks.some(({ interfaceName }) => DAVIT_INTERFACES.has(interfaceName));
  return (
    hasNetwork || facts.davitInstallation.containerCount > 0 || membership.removedNodeIds?.has(node.nodeId) === true
  );
}

/**
 * Timeout for the removal. It covers starting Docker, and stopping all containers in parallel with a ten-second grace
 * period.
 */
const TIMEOUT_MS = 180_000;

/** Rejects with `bootstrap_failed` if anything cannot be removed. */
export async function removeLeftovers(
  shell: HostCommands,
  facts: HostFacts,
  membership: ClusterMembership,
): Promise<StepOutcome<void>> {
  const cloneSourceName = cloneSourceNameOf(facts, membership);
  const isOwnCluster = parseNodeFile(facts.davitInstallation.nodeFileText)?.clusterId === membership.clusterId;
  const origin = cloneSourceName === undefined ? (isOwnCluster ? "own" : "foreign") : "clone";
  // With "own" (same cluster), the script keeps node.json, so that a repeated join still finds the previous node ID.
  const argv = scriptArgv("davit-leftovers", REMOVAL_SCRIPT, "keep-volumes", origin);
  const result = await shell.exec(argv, { root: true, timeoutMs: TIMEOUT_MS });
  const outputLines = [...result.stdout.trim().split("\n"), ...result.stderr.trim().split("\n")].filter(
    (line) => line !== "" && line !== REMOVAL_FAILURE_LINE,
  );
  const cloneNote =
    cloneSourceName === undefined ? [] : [`the host is a clone of node ${cloneSourceName}, so it gets a new identity`];
  if (result.exitCode === 0) return { value: undefined, message: [...cloneNote, ...outputLines].join("; ") };
  throw new DavitError(
    "bootstrap_failed",
    `cannot remove the leftovers of an earlier installation on ${shell.target}: ${outputLines.at(-1) ?? "there is no error message"}`,
    {
      hint: "solve the problem on the host, then run the same command again",
      details: outputLines.map((message) => ({ message })),
    },
  );
}
