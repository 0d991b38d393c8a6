// Removes a node: waits until its tasks have left, uninstalls davit from its host, and deletes its record.

import type { Backend, NodeRemovalOptions } from "#api/backend/backend.ts";
import type { JoinProgress } from "#contract/nodes/nodes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import { checkNodeRemoval } from "#core/commands/nodes/check-node-removal.ts";
import { checkGatewayIsNotNeeded } from "#core/commands/nodes/edge-settings.ts";
import type { NodeRemoval } from "#core/commands/nodes/node-data.ts";
import { removeNode, updateNode } from "#core/commands/nodes/nodes.ts";
import { engineDownCondition, nodesAtSameAddress } from "#core/facts/nodes/nodes.ts";
import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import {
  hasReleasedResources,
  isCompleted,
  isDesiredOrNotTerminated,
  leasedTasks,
} from "#core/facts/services/tasks.ts";
import { mountsVolume } from "#core/facts/volumes/volume-users.ts";
import type { Node, Volume } from "#core/model/records.ts";
import type { State, World } from "#core/model/world.ts";
import type { Clock } from "#ports/clock.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { REMOVAL_SCRIPT_FILE } from "#ssh/host-files/removal.ts";
import { uninstallFromHost } from "#ssh/install/remove-host.ts";
import type { CommitQueue } from "../base/commit-queue.ts";
import type { Coordinator } from "../control/coordinator.ts";
import type { NodeJoiner } from "./join.ts";
import { type AccessLinks, removeKeyFromUnusedJumpHosts, nodeOf } from "./node-access.ts";

/** Timeout for a drain without progress. The removal of a node fails if none of its tasks stops within this time. */
const DRAIN_TIMEOUT_MS = 120_000;

const DRAIN_POLL_INTERVAL_MS = 100;

/** An edge node still counts as ready for a while after its link has failed. */
const EDGE_DRAIN_REMARK = ` (if its link is down, this fails after ${DRAIN_TIMEOUT_MS / 60_000} minutes; --force does not wait)`;

type RemovalInput = {
  readonly clock: Clock;
  readonly queue: CommitQueue;
  readonly coordinator: Pick<Coordinator, "worldOf">;
  readonly joins: Pick<NodeJoiner, "joiningHosts">;
  readonly links: AccessLinks;
  readonly shell: (node: Node) => Promise<HostCommands>;
  readonly standby: Backend["standby"];
};

/**
 * Drains the node and cleans its host before deleting the node record, so that the command can be repeated after a
 * failure. With `--force`, does not wait for the drain, and deletes the record even if the host cannot be cleaned. The
 * host is then cleaned when it is reachable again.
 */
export async function drainAndRemoveNode(
  input: RemovalInput,
  context: () => CommandContext,
  id: NodeId,
  options: NodeRemovalOptions,
  report: (progress: JoinProgress) => void,
): Promise<void> {
  const { queue } = input;
  const node = nodeOf(input, id);
  // Dry run: reject an impossible removal before the host is changed.
  removeNode(id)(queue.state, context());
  const isReady = input.coordinator.worldOf(queue.state).presence.get(id) === "ready";
  checkNodeRemoval({ ...options, name: node.name, isReady, isEdge: isEdgeNode(node) }, input.standby.view());
  if (!options.force) checkGatewayIsNotNeeded(queue.state, node, `cannot remove the gateway ${node.name}`);
  await input.standby.removeIfOn(node, report);
  let removal: NodeRemoval = { isHostCleaned: false, deletedVolumeNames: new Set() };
  await queue.commit((state) => updateNode({ ref: id, patch: { availability: "drain" } })(state, context()));
  try {
    if (!options.force) {
      await waitForDrain(input, node, report);
      await options.checkData?.();
    }
    // The device may be stolen, so its key is dropped without waiting for it.
    if (options.force && isEdgeNode(node)) reportUncleanedHost(queue.state, node, EDGE_CLEANUP_ADVICE, report);
    else removal = await cleanHost(input, node, options.volumes, report);
  } catch (error) {
    if (!options.force) throw error;
    reportUncleanedHost(queue.state, node, `davit tries again when the host answers: ${reasonOf(error)}`, report);
  }
  const { result } = await queue.commit((state) => removeNode(id, removal)(state, context()));
  const message = describeRemainingVolumes(queue.state, result.remainingVolumes);
  if (message !== "") report({ step: "volumes", state: "done", message, elapsedMs: 0 });
  const isJoinRunning = node.jump.length > 0 && input.joins.joiningHosts().length > 0;
  for (const text of await removeKeyFromUnusedJumpHosts(input.links, queue.state, node, isJoinRunning))
    report({ step: "hop", state: "done", message: text, elapsedMs: 0 });
}

const EDGE_CLEANUP_ADVICE = `the gateways shut it out, and its containers and data stay. To uninstall davit, run ${REMOVAL_SCRIPT_FILE} there as root`;

function reportUncleanedHost(state: State, node: Node, advice: string, report: (progress: JoinProgress) => void): void {
  report({ step: "remove", state: "skipped", message: `${node.name} was not cleaned; ${advice}`, elapsedMs: 0 });
  if (leasedTasks(state).some((task) => task.nodeId === node.id && isDesiredOrNotTerminated(state, task))) {
    const warning = "if the host is not off, its tasks with on_lease_lost: stop now run twice";
    report({ step: "remove", state: "skipped", message: warning, elapsedMs: 0 });
  }
}

/** Uninstalls davit from the node's host. Does nothing if a newer node has joined at the same address. */
async function cleanHost(
  input: RemovalInput,
  node: Node,
  deletesVolumes: boolean,
  report: (progress: JoinProgress) => void,
): Promise<NodeRemoval> {
  const successor = nodesAtSameAddress(input.queue.state, node).find(({ joinedAtMs }) => joinedAtMs > node.joinedAtMs);
  // An edge node is reached at its own mesh address, so no other host can be mistaken for it.
  if (successor !== undefined && !isEdgeNode(node)) {
    const message = `the host at this node's address has since joined as node ${successor.name}, so davit uninstalls nothing there`;
    report({ step: "remove", state: "skipped", message, elapsedMs: 0 });
    return { isHostCleaned: true, deletedVolumeNames: new Set() };
  }
  const deletedVolumes = await uninstallFromHost({
    shell: await input.shell(node),
    mode: deletesVolumes ? "with-volumes" : "keep-volumes",
    nowMs: () => input.clock.bootMs(),
    report,
  });
  return { isHostCleaned: true, deletedVolumeNames: new Set(deletedVolumes) };
}

/** Describes the volumes whose data remains on a removed host, and the services that wait for that data. */
function describeRemainingVolumes(state: State, volumes: readonly Volume[]): string {
  if (volumes.length === 0) return "";
  const descriptions = volumes.map((volume) => {
    const mountingServices = [...state.service.values()].filter((service) => mountsVolume(state, service, volume));
    if (mountingServices.length === 0) return volume.name;
    const names = mountingServices.map(({ name }) => name).join(", ");
    return `${volume.name} (${names} ${mountingServices.length === 1 ? "waits" : "wait"} for it)`;
  });
  return [
    `the host keeps the data of ${descriptions.join(", ")}`,
    "to use this data again, add the host again (`davit node add`, or `davit node invite` for an edge node). If the host is gone for good, `davit status` shows what is left of each volume",
  ].join("; ");
}

/** Throws if the node's Docker is down, because the node's containers can then be neither stopped nor removed. */
function assertEngineUp({ state, presence }: World, { id, name }: Node): void {
  const condition = presence.get(id) === "ready" ? engineDownCondition(state, id) : undefined;
  if (condition === undefined) return;
  throw new DavitError(
    "unavailable",
    `cannot remove ${name}: ${condition.reason}, so its containers cannot be removed`,
    {
      hint: `${name} is drained. Start Docker there and run the same command again, or use --force to remove the node anyway`,
    },
  );
}

async function waitForDrain(
  { queue, clock, coordinator }: RemovalInput,
  node: Node,
  report: (progress: JoinProgress) => void,
): Promise<void> {
  const startedMs = clock.bootMs();
  let minRemaining = Number.POSITIVE_INFINITY;
  let lastProgressMs = startedMs;
  const isLost = coordinator.worldOf(queue.state).presence.get(node.id) === "lost";
  const message = isLost
    ? "the node is lost; waiting for it to return and stop its tasks (--force does not wait)"
    : `move its tasks to other nodes${isEdgeNode(node) ? EDGE_DRAIN_REMARK : ""}`;
  report({ step: "drain", state: "started", message, elapsedMs: 0 });
  for (;;) {
    const { availability = "drain" } = queue.state.node.get(node.id) ?? {};
    if (availability !== "drain")
      throw new DavitError("conflict", `${node.name} was not removed: its availability was set to ${availability}`);
    // Do not wait for tasks that have run to completion, because they are never moved to another node.
    const remaining = [...queue.state.task.values()].filter(
      (task) => task.nodeId === node.id && !hasReleasedResources(queue.state, task) && !isCompleted(queue.state, task),
    );
    if (remaining.every(({ desired }) => desired !== "running")) assertEngineUp(coordinator.worldOf(queue.state), node);
    const elapsedMs = clock.bootMs() - startedMs;
    // The last step of a move comes after its tasks have stopped, and takes along what they wrote as they did.
    const isMoving = queue.state.volumeTransfer
      .values()
      .some(({ from, isAutomatic }) => from === node.id && isAutomatic === true);
    if (remaining.length === 0 && !isMoving)
      return report({ step: "drain", state: "done", message: "no task is left on the node", elapsedMs });
    if (remaining.length < minRemaining) {
      minRemaining = remaining.length;
      lastProgressMs = clock.bootMs();
    }
    if (clock.bootMs() - lastProgressMs > DRAIN_TIMEOUT_MS) {
      const obstacle =
        remaining.length === 0
          ? "the files of its services have been moving"
          : `${remaining.length} of its tasks are still there, and none has stopped`;
      throw new DavitError("timeout", `cannot remove ${node.name}: ${obstacle} for ${DRAIN_TIMEOUT_MS / 1_000} s`, {
        hint: `list these tasks with \`davit ps --node ${node.name}\`, or use --force to remove the node anyway. It stays drained until you run \`davit node activate ${node.name}\``,
      });
    }
    await clock.sleep(DRAIN_POLL_INTERVAL_MS);
  }
}
