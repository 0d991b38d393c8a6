// Checks the prerequisites for creating the container of an attempt (one start of a task): the bridge, network,
// address, image, volumes, configs and host ports. Returns the operations that inspect or provide them, or the reason
// why the attempt must wait or is rejected. Has no side effects.

import type { TaskFailureCause } from "#contract/base/constants.ts";
import { asId } from "#core/base/ids.ts";
import { parsePort, type HostPortBinding, findConflictingBinding } from "#core/facts/network/ports.ts";
import { secretUses } from "#core/model/access/secret.ts";
import type { VolumeAssignment, TaskAssignment } from "#core/model/assignments.ts";
import { isClusterImage } from "#core/model/services/image.ts";
import type { ConfigMount, Mount } from "#core/model/services/mounts.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import type { BridgeMismatch } from "../engine/bridge-options.ts";
import { ADDRESS_LABEL, findMain } from "./base/shared-network.ts";
import { BRIDGE, isUp, type Operation, type PlanInput, type TaskRun } from "./base/types.ts";
import { mayStartNow } from "./start-order.ts";
import { describeVolumeMismatch } from "./volume-mismatch.ts";

/** The delay before the bridge is inspected again, after a failed inspection or a mismatch. */
export const BRIDGE_RETRY_MS = 5_000;
/**
 * How often to recheck a port or address that another davit container still uses. That container's exit also wakes the
 * planner.
 */
const IN_USE_RETRY_MS = 1_000;

export type Preparation =
  | { readonly kind: "ready" }
  | { readonly kind: "needsOperations"; readonly operations: readonly Operation[] }
  | { readonly kind: "waiting"; readonly reason: string; readonly wakeAtMs: number }
  | {
      readonly kind: "rejected";
      readonly reason: string;
      readonly cause?: TaskFailureCause;
      readonly isUnanswered?: boolean;
    };

/**
 * Checks all prerequisites. A rejection takes precedence over operations, and operations take precedence over waiting.
 */
export function planPrepare(input: PlanInput, assignment: TaskAssignment, run: TaskRun): Preparation {
  const results = [
    prepareBridge(input),
    prepareNetwork(input, assignment),
    prepareAddress(input, assignment),
    prepareSharedNetwork(input, assignment),
    prepareImage(input, assignment, run),
    ...assignment.volumes.map((volume) => prepareVolume(input, volume, run)),
    ...[...assignment.container.mounts.flatMap(configsOf), ...secretsOf(assignment.container)].map((config) =>
      prepareConfig(input, config, run),
    ),
    // Ports are not checked until this task may start. Before that, the task that it replaces still uses them.
    ...(mayStartNow(input, assignment) ? [preparePorts(input, assignment)] : []),
  ];
  const rejection = results.find((result) => result.kind === "rejected");
  if (rejection !== undefined) return rejection;
  const operations = results.flatMap((result) => (result.kind === "needsOperations" ? result.operations : []));
  if (operations.length > 0) return { kind: "needsOperations", operations };
  return results.find((result) => result.kind === "waiting") ?? { kind: "ready" };
}

/** Returns whether the bridge may be inspected again. Also true if the wall clock was set back. */
function isBridgeRetryDue(atMs: number, nowMs: number): boolean {
  return nowMs >= atMs + BRIDGE_RETRY_MS || nowMs < atMs;
}

/**
 * Returns whether an inspection result was recorded during this attempt. A timestamp in the future is stale:
 * it was recorded before the wall clock was set back.
 */
function isFromThisAttempt(atMs: number, run: TaskRun, nowMs: number): boolean {
  return atMs >= run.attemptAtMs && atMs <= nowMs;
}

function needsOperation(operation: Operation): Preparation {
  return { kind: "needsOperations", operations: [operation] };
}

export function prepareBridge(input: PlanInput): Preparation {
  const { bridge, node, nowMs } = input;
  const resourceKey = "bridge";
  if (node === undefined)
    return { kind: "waiting", reason: "the node has no subnet yet", wakeAtMs: nowMs + BRIDGE_RETRY_MS };
  if (bridge === undefined) return needsOperation({ kind: "inspectBridge", pool: "inspect", resourceKey });
  switch (bridge.kind) {
    case "missing":
      return needsOperation({ kind: "createBridge", pool: "change", resourceKey, subnet: node.subnet });
    case "failed":
      if (isBridgeRetryDue(bridge.atMs, nowMs))
        return needsOperation({ kind: "inspectBridge", pool: "inspect", resourceKey });
      return {
        kind: "waiting",
        reason: `network ${BRIDGE}: ${bridge.reason}`,
        wakeAtMs: bridge.atMs + BRIDGE_RETRY_MS,
      };
    case "present":
      if (bridge.subnet === node.subnet && (bridge.mismatch === undefined || isMismatchTolerated(bridge)))
        return { kind: "ready" };
      if (bridge.containerCount === 0)
        return needsOperation({ kind: "removeBridge", pool: "change", resourceKey, subnet: bridge.subnet });
      if (isBridgeRetryDue(bridge.atMs, nowMs))
        return needsOperation({ kind: "inspectBridge", pool: "inspect", resourceKey });
      return {
        kind: "waiting",
        reason:
          bridge.subnet === node.subnet
            ? `network ${BRIDGE} on ${node.nodeName} was not created for a mesh (${bridge.mismatch?.reason}), and has ${bridge.containerCount} containers: it is recreated once no container uses it (\`davit node drain ${node.nodeName}\`)`
            : `network ${BRIDGE} on ${node.nodeName} has subnet ${bridge.subnet} instead of ${node.subnet}, and ${bridge.containerCount} containers use it: remove them and the network`,
        wakeAtMs: bridge.atMs + BRIDGE_RETRY_MS,
      };
  }
}

/**
 * Whether a bridge with the wrong options may stay in use. After a Docker upgrade, containers remain on the old bridge.
 * A tolerable mismatch is accepted until those containers are gone, and the bridge is then recreated.
 */
function isMismatchTolerated({
  mismatch,
  containerCount,
}: {
  readonly mismatch?: BridgeMismatch;
  readonly containerCount: number;
}): boolean {
  return mismatch?.isTolerable === true && containerCount > 0;
}

/**
 * Waits until the node's network is configured for the task. No timer is set, because applying the network
 * configuration triggers planning again.
 */
function prepareNetwork({ network, node }: PlanInput, { taskId }: TaskAssignment): Preparation {
  if (network.isConfiguredFor(taskId)) return { kind: "ready" };
  const reason = `waits for its network on ${node?.nodeName ?? "this node"}: ${network.waitReason}`;
  return { kind: "waiting", reason, wakeAtMs: Infinity };
}

/**
 * Waits while another container has the task's address. That can happen if a node was wrongly marked as dead and
 * returns with its old containers.
 */
function prepareAddress(input: PlanInput, { address, taskId }: TaskAssignment): Preparation {
  const conflictingContainer = input.containers.find(
    (container) =>
      isUp(container) && container.labels[ADDRESS_LABEL] === address && container.labels["davit.task"] !== taskId,
  );
  if (conflictingContainer === undefined) return { kind: "ready" };
  const reason = `waits for its address ${address}, still held by ${conflictingContainer.name}`;
  return { kind: "waiting", reason, wakeAtMs: input.nowMs + IN_USE_RETRY_MS };
}

/**
 * A sidecar (`network_mode: service:NAME`) waits for the main container, whose network it uses. No timer is set,
 * because the main container's start triggers planning again.
 */
function prepareSharedNetwork(input: PlanInput, assignment: TaskAssignment): Preparation {
  const { mainService, slot } = assignment;
  if (mainService === undefined || findMain(input, assignment) !== undefined) return { kind: "ready" };
  return {
    kind: "waiting",
    reason: `waits until ${mainService}.${slot} runs, whose network it uses`,
    wakeAtMs: Infinity,
  };
}

function prepareImage(input: PlanInput, assignment: TaskAssignment, run: TaskRun): Preparation {
  const { image, pullPolicy } = assignment.container;
  const inspection = input.images.get(image);
  const resourceKey = `image/${image}`;
  const origin = assignment.resolvedFrom === undefined ? {} : ({ isDigestOfTag: true } as const);
  const pull = needsOperation({
    kind: "pull",
    pool: "pull",
    resourceKey,
    image,
    ...origin,
    ...(run.status.attempt > 1 && { isRetry: true }),
  });
  const nodeName = input.node?.nodeName ?? "this node";
  if (inspection === undefined) return needsOperation({ kind: "inspectImage", pool: "inspect", resourceKey, image });
  switch (inspection.kind) {
    case "failed":
      if (isFromThisAttempt(inspection.atMs, run, input.nowMs))
        return { ...inspection, kind: "rejected", cause: inspection.cause ?? "image_pull" };
      return needsOperation({ kind: "inspectImage", pool: "inspect", resourceKey, image });
    case "missing":
      if (pullPolicy === "never" && !isClusterImage(image))
        return {
          kind: "rejected",
          reason: `image ${image} is not on ${nodeName}, and its pull policy is 'never'`,
          cause: "image_pull",
        };
      return pull;
    case "present":
      // Only a task's first attempt pulls again, because later attempts must run the same image.
      if (pullPolicy === "always" && run.status.attempt === 1 && (inspection.pulledAtMs ?? 0) < run.attemptAtMs) {
        return pull;
      }
      return { kind: "ready" };
  }
}

function prepareVolume(input: PlanInput, volume: VolumeAssignment, run: TaskRun): Preparation {
  const { name } = volume;
  const resourceKey = `volume/${name}`;
  const inspection = input.volumes.get(name);
  if (inspection === undefined || !isFromThisAttempt(inspection.atMs, run, input.nowMs))
    return needsOperation({ kind: "inspectVolume", pool: "inspect", resourceKey, volume: name });
  const nodeName = input.node?.nodeName ?? "this node";
  switch (inspection.kind) {
    case "present": {
      const mismatch = describeVolumeMismatch(volume, inspection);
      if (mismatch === undefined)
        return (volume.wantedFiles && fetchSentFiles(input, volume, run)) ?? { kind: "ready" };
      const reason = `a Docker volume ${name} already exists on ${nodeName}, and ${mismatch}: give the volume another name, or check that one on ${nodeName} and remove it with \`docker volume rm ${name}\``;
      return { kind: "rejected", cause: "volume", reason };
    }
    case "failed":
      return { ...inspection, kind: "rejected", cause: "volume" };
    case "missing": {
      if (volume.external && volume.hadHistory !== true)
        return {
          kind: "rejected",
          cause: "volume",
          reason: `external volume ${name} is not on ${nodeName}: if another node has its data, run \`davit volume adopt ${name} --node NODE\`. For an empty volume, run \`docker volume create ${name}\` on ${nodeName}`,
        };
      if (volume.mustExist) {
        return {
          kind: "rejected",
          cause: "volume",
          reason: `volume ${name} is gone from ${nodeName}, where its data was: mount Docker's disk if that is missing. Otherwise use its second copy (\`davit volume promote ${name}\`) or a backup (\`davit volume restore ${name}\`) if it has one. As a last resort, start with an empty volume: \`davit volume adopt ${name} --node ${nodeName}\``,
        };
      }
      return (
        fetchSentFiles(input, volume, run) ??
        needsOperation({ kind: "createVolume", pool: "change", resourceKey, volume: withClusterLabel(input, volume) })
      );
    }
  }
}

/** Returns undefined once the node has the volume's files. `parts` lists their chunks, each stored as a config. */
function fetchSentFiles(
  input: PlanInput,
  { name, image, parts = [] }: VolumeAssignment,
  run: TaskRun,
): Preparation | undefined {
  return (image === undefined ? parts : [image])
    .map((config) => prepareConfig(input, { config, name }, run))
    .find(({ kind }) => kind !== "ready");
}

/** Adds the cluster label. When davit is uninstalled, the label is used to find the volume. */
function withClusterLabel({ clusterId }: PlanInput, volume: VolumeAssignment): VolumeAssignment {
  return { ...volume, labels: { ...volume.labels, "davit.cluster": clusterId } };
}

type ConfigRef = Pick<ConfigMount, "config" | "name"> & { readonly isSecret?: true };

/**
 * Returns each secret value once, even if several files and variables use it. Secrets are fetched like configs, so
 * `config` holds the ID of the value.
 */
function secretsOf(container: ContainerSpec): readonly ConfigRef[] {
  const values = new Map(secretUses(container).map(({ secret, value = "" }) => [value, secret]));
  return [...values].map(([config, name]) => ({ config, name, isSecret: true }));
}

function configsOf(mount: Mount): readonly ConfigRef[] {
  if (mount.kind === "config") return [mount];
  if (mount.kind !== "folder") return [];
  return (mount.image === undefined ? mount.parts : [mount.image]).map((config) => ({ config, name: mount.name }));
}

function prepareConfig(input: PlanInput, { config, name, isSecret }: ConfigRef, run: TaskRun): Preparation {
  if (input.storedConfigs.has(config)) return { kind: "ready" };
  const failedFetch = input.failedConfigs.get(config);
  if (failedFetch !== undefined && isFromThisAttempt(failedFetch.atMs, run, input.nowMs))
    return { kind: "rejected", reason: failedFetch.reason };
  if (!input.isConnected) {
    // No timer is needed: planning runs again when a coordinator connects.
    const reason = `${isSecret === true ? "secret" : "config"} ${name} has not arrived on ${input.node?.nodeName ?? "this node"}, and no coordinator is connected that could send it`;
    return { kind: "waiting", reason, wakeAtMs: Infinity };
  }
  const secretField = isSecret === true ? { isSecret } : {};
  return needsOperation({
    kind: "fetchConfig",
    pool: isClusterImage(config) ? "pull" : "change",
    resourceKey: `config/${config}`,
    config,
    name,
    ...secretField,
  });
}

/**
 * Waits if another task's container holds a port. Rejects the attempt if another program on the host uses the port.
 * Docker would not name that program, and would divert the port's new connections for a moment.
 */
function preparePorts(input: PlanInput, assignment: TaskAssignment): Preparation {
  for (const port of assignment.hostPorts) {
    const portKey = `${port.published}/${port.protocol}`;
    const conflictingBinding = findConflictingBinding(port, portsOfOtherTasks(input, assignment));
    if (conflictingBinding !== undefined)
      return {
        kind: "waiting",
        reason: `waits for port ${portKey}, still held by ${conflictingBinding.containerName}`,
        wakeAtMs: input.nowMs + IN_USE_RETRY_MS,
      };
    const owner = input.describePortOwner(portKey, port.hostIp);
    if (owner !== undefined) {
      return {
        kind: "rejected",
        reason: `port ${portKey} is taken on ${input.node?.nodeName ?? "this node"} by ${owner}: free it, or publish another port`,
      };
    }
  }
  return { kind: "ready" };
}

/**
 * Yields the published ports of other tasks' running containers, each with the container's name. The ports come from
 * the labels, and their host addresses from the assignments.
 */
function* portsOfOtherTasks(
  input: PlanInput,
  assignment: TaskAssignment,
): Iterable<HostPortBinding & { readonly containerName: string }> {
  for (const { labels, name, state } of input.containers) {
    const taskId = labels["davit.task"];
    if (state !== "running" || taskId === assignment.taskId) continue;
    const assignedPorts = input.tasks.get(asId<"task">(taskId ?? ""))?.hostPorts ?? [];
    for (const portKey of (labels["davit.ports"] ?? "").split(",")) {
      const ports = assignedPorts.filter(({ published, protocol }) => `${published}/${protocol}` === portKey);
      for (const port of ports.length > 0 ? ports : [parsePort(portKey)]) yield { ...port, containerName: name };
    }
  }
}
