// Builds the sections of a node's assignments. The assignments describe what the node should run. They are computed
// from committed records and are not stored. Pure.

import type { NodeId } from "../base/ids.ts";
import { invariant } from "../base/invariant.ts";
import { optionalField } from "../base/optional-field.ts";
import { ownValue } from "../base/own-value.ts";
import { confinedPatternsOf } from "../facts/access/confined-stacks.ts";
import { deploymentsByStack, type History } from "../facts/cluster/deployments.ts";
import { leaseMsOf } from "../facts/nodes/sites.ts";
import { chosenDrainMs } from "../facts/services/drain-time.ts";
import { mayFinish } from "../facts/services/restarts.ts";
import { mainServiceOf, type SidecarIndex, sidecarsByMainId } from "../facts/services/sidecars.ts";
import { taskLeaseMs } from "../facts/services/tasks.ts";
import { isSuccessor } from "../facts/stacks/same-deployment.ts";
import { hadGenerationOn, hadHistoryOn, isOnHoldFor } from "../facts/volumes/blocked-volumes.ts";
import { copyOn, createdNodesOf, pinOf } from "../facts/volumes/copies.ts";
import { lastingHostnameOf } from "../facts/volumes/hostnames.ts";
import { knownFoldersOn } from "../facts/volumes/known-folders.ts";
import { localDataOf } from "../facts/volumes/local-data.ts";
import { mountedVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import type { NodeAssignment, TaskAssignment, VolumeAssignment } from "../model/assignments.ts";
import { isServerlessFunction, RUNTIME_VARIABLES } from "../model/functions/function.ts";
import { bindablePorts } from "../model/network/published-port.ts";
import { ingressChoiceOf } from "../model/nodes/ingress-label.ts";
import type { GenericResourceIds, Node, Task } from "../model/records.ts";
import { FENCING_TOKEN_VARIABLE } from "../model/services/fencing-token.ts";
import { withTag } from "../model/services/image.ts";
import { runKey } from "../model/services/job.ts";
import {
  type ContainerSpec,
  DEFAULT_DRAIN_MS,
  isJobMode,
  isNodeLocalVolume,
  type RestartPolicy,
  type RuntimeOptions,
  type ServiceSpec,
  type TaskTemplate,
} from "../model/services/service-spec.ts";
import { chosenFailureActionOf } from "../model/services/update-policy.ts";
import { findCluster, type State, versionKey } from "../model/world.ts";
import { otherCopiesOf } from "./other-copies.ts";
import { portFieldsOf, routedVersionOf } from "./readiness-ports.ts";
import { routeRequestFields } from "./route-request.ts";
import { sentFileFields } from "./sent-files.ts";
import { fillTemplate, type TemplateValues } from "./templates.ts";

/** Returns the key of a task's section. */
export function taskSectionKey(taskId: string): string {
  return `task/${taskId}`;
}

/** Builds the section with the node's own settings. */
export function nodeAssignment(state: State, node: Node): NodeAssignment {
  const cluster = findCluster(state);
  invariant(cluster !== undefined, "a node exists, but the cluster record is missing");
  const ingress = ingressChoiceOf(node);
  const folders = knownFoldersOn(state, node).map(({ path, directory }) => [path, directory] as const);
  return {
    kind: "node",
    nodeId: node.id,
    nodeName: node.name,
    subnet: node.subnet,
    addressPool: cluster.addressPool,
    leaseMs: leaseMsOf(node),
    ...(cluster.logRetention === undefined ? {} : { logRetention: cluster.logRetention }),
    ...(ingress && { ingress }),
    ...(folders.length > 0 && { knownFolders: Object.fromEntries(folders) }),
  };
}

/** What takes a pass over all services or deployments to find, and is the same for all tasks. */
export type AssignmentIndexes = { readonly sidecars: SidecarIndex; readonly histories: ReadonlyMap<string, History> };

export function assignmentIndexesOf(state: State): AssignmentIndexes {
  return { sidecars: sidecarsByMainId(state), histories: deploymentsByStack(state) };
}

/**
 * Builds a task's section, with everything that the agent needs to run it without the coordinator. `awaits` lists the
 * ports on which the task must listen to be ready. With `onlyPrepare`, the container is created but not started yet.
 * A caller with many tasks passes the indexes.
 */
export function taskAssignment(
  state: State,
  task: Task,
  { sidecars, histories }: AssignmentIndexes = assignmentIndexesOf(state),
): TaskAssignment {
  const version = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion));
  invariant(version !== undefined, `task ${task.id} has no spec version ${task.specVersion}`);
  invariant(
    task.nodeId !== undefined && task.address !== undefined,
    `task ${task.id} is assigned but has no node or no address`,
  );
  const { spec } = version;
  const { template } = spec;
  const withResources = withGenericResources(template, task.generic ?? {});
  const container = withFencingToken(task, withDueTime(state, task, spec, withResources));
  const lastingHostname = lastingHostnameOf(state, task, spec, sidecars.get(task.serviceId) ?? []);
  const mainService = mainServiceOf(template);
  return {
    kind: "task",
    taskId: task.id,
    serviceId: task.serviceId,
    serviceName: spec.name,
    ...stackFieldsOf(state, task, spec),
    slot: task.slot,
    ...(task.run === undefined ? {} : { run: task.run }),
    specVersion: task.specVersion,
    templateHash: version.templateHash,
    desired: task.desired,
    ...(task.isPrepareOnly === true ? { onlyPrepare: true } : {}),
    ...(state.service.get(task.serviceId)?.oneOffSourceId === undefined ? {} : { onlyPrepare: true, isOneOff: true }),
    ...((version.isFromConfinedToken ?? confinedPatternsOf(state, spec.stack).length > 0) && { isConfined: true }),
    ...(task.startsAfter === undefined ? {} : { after: task.startsAfter }),
    ...withImageDigest(
      withPerReplicaVolumes(expandPlaceholders(state, task, spec.name, container), task.slot),
      version.imageDigest,
    ),
    resources: template.resources,
    health: template.health,
    ...(spec.imageCheck === undefined ? {} : { imageCheck: spec.imageCheck }),
    restart: restartPolicyOf(task, template.restart),
    isJob: isJobMode(spec.mode),
    ...restartFieldsOf(state, task, spec),
    settleMs: template.settleMs,
    ...portFieldsOf(state, task, version),
    ...routeRequestFields(state, task, version),
    ...leaseOf(template),
    ...drainFieldsOf(state, task, spec),
    ...((task.startCause === "update" || isSuccessor(histories, version)) &&
      chosenFailureActionOf(spec) === undefined && { watchesData: true }),
    ...(version.stable
      ? localDataOf(container, Object.keys(task.imageVolumes ?? {})).length > 0 && { hasVersionWorked: true }
      : !isJobMode(spec.mode) && { monitorMs: spec.update.monitorMs }),
    ...(mainService === undefined ? {} : { mainService }),
    ...(lastingHostname && { lastingHostname }),
    address: task.address,
    hostPorts: bindablePorts(task.hostPorts),
    volumes: volumesOf(state, task, task.nodeId, template),
    ...(task.imageVolumes && { imageVolumes: task.imageVolumes }),
  };
}

/** A new time reaches running tasks. Whether a task sleeps at all never changes, because its container differs. */
function stackFieldsOf(
  state: State,
  task: Task,
  { stack, stackIdleMs }: ServiceSpec,
): Pick<TaskAssignment, "stack" | "stackIdleMs"> {
  if (stack === undefined || stackIdleMs === undefined) return optionalField("stack", stack);
  return { stack, stackIdleMs: routedVersionOf(state, task)?.spec.stackIdleMs ?? stackIdleMs };
}

/** Nearly all requests end within this time, and the held ones wait for it. */
const GAP_DRAIN_MS = 5_000;

/** One open connection of the last task delays its replacement for all clients. The ingress keeps no idle ones. */
function drainFieldsOf(
  state: State,
  task: Task,
  spec: ServiceSpec,
): Pick<TaskAssignment, "drainMs" | "isLastServing" | "ignoresIdleConnections"> {
  if (!acceptsConnections(spec)) return {};
  const { isLastServing, beginsGap } = task;
  if (!isLastServing) return { drainMs: chosenDrainMs(routedVersionOf(state, task)?.spec, spec) ?? DEFAULT_DRAIN_MS };
  if (!beginsGap) return {};
  return {
    drainMs: GAP_DRAIN_MS,
    isLastServing,
    ...((spec.ingress ?? []).length === 0 && { ignoresIdleConnections: true }),
  };
}

function restartFieldsOf(
  state: State,
  task: Task,
  spec: ServiceSpec,
): Pick<TaskAssignment, "mayFinish" | "dependsOn" | "isUpdated"> {
  const dependsOn = (spec.dependsOn ?? []).flatMap(({ service, condition }) =>
    condition === "service_completed_successfully" ? [] : service,
  );
  return {
    ...(mayFinish(state, task) && { mayFinish: true }),
    ...(dependsOn.length > 0 && { dependsOn }),
    ...(task.desired === "shutdown" && task.stopCause === "update" && { isUpdated: true }),
  };
}

function restartPolicyOf({ maxRestarts }: Task, policy: RestartPolicy): RestartPolicy {
  if (maxRestarts === undefined) return policy;
  return maxRestarts === 0 ? { ...policy, condition: "none" } : { ...policy, maxAttempts: maxRestarts, windowMs: 0 };
}

function withFencingToken({ fencingToken }: Task, container: ContainerSpec): ContainerSpec {
  if (fencingToken === undefined) return container;
  return { ...container, env: { ...container.env, [FENCING_TOKEN_VARIABLE]: fencingToken } };
}

/**
 * A function is a service that runs a source file. For a scheduled run of a function, this sets two environment
 * variables. They make the runtime call the function's `scheduled` handler with the due time.
 */
function withDueTime(state: State, task: Task, { job }: ServiceSpec, container: ContainerSpec): ContainerSpec {
  if (job === undefined || !isServerlessFunction(container)) return container;
  const dueAtMs = state.run.get(runKey(task.serviceId, task.run ?? 0))?.scheduledAtMs ?? task.createdAtMs;
  const variables = {
    [RUNTIME_VARIABLES.dueAtMs]: String(dueAtMs),
    [RUNTIME_VARIABLES.cron]: job.schedule?.cron ?? "",
  };
  return { ...container, env: { ...container.env, ...variables } };
}

/**
 * Pins the image to its digest, if one is known. The content of a digest never changes, so a node that already has the
 * image need not pull it again.
 */
export function withImageDigest(
  container: ContainerSpec,
  digest: string | undefined,
): Pick<TaskAssignment, "container" | "resolvedFrom"> {
  if (digest === undefined) return { container };
  const { image, pullPolicy } = container;
  return {
    container: { ...container, image: `${withTag(image)}@${digest}`, pullPolicy: "missing" },
    resolvedFrom: { image, pullPolicy },
  };
}

/** Resolves per-replica volumes to their actual names, so that agents need not know about this feature. */
function withPerReplicaVolumes(container: ContainerSpec, slot: number): ContainerSpec {
  if (!container.mounts.some((mount) => mount.kind === "volume" && mount.perReplica === true)) return container;
  const mounts = container.mounts.map((mount) => {
    if (mount.kind !== "volume") return mount;
    const { perReplica: _perReplica, ...rest } = mount;
    return { ...rest, volume: mountedVolumeName(mount, slot) };
  });
  return { ...container, mounts };
}

function leaseOf(template: TaskTemplate): { readonly leaseMs?: number } {
  const leaseMs = taskLeaseMs(template);
  return leaseMs === undefined ? {} : { leaseMs };
}

/**
 * Passes generic resources to the container as Swarm does: `DOCKER_RESOURCE_GPU=2`, or a comma-separated list of IDs.
 * The user's own variables take precedence. IDs that are device paths or Container Device Interface names also become
 * devices.
 */
function withGenericResources({ container, resources }: TaskTemplate, assignedIds: GenericResourceIds): ContainerSpec {
  const entries = Object.entries(resources.reservations.generic);
  if (entries.length === 0) return container;
  const variables = entries.map(([kind, amount]): [string, string] => [
    `DOCKER_RESOURCE_${kind.toUpperCase().replaceAll(/[^A-Z0-9]/g, "_")}`,
    ownValue(assignedIds, kind)?.join(",") ?? String(amount),
  ]);
  return {
    ...container,
    env: { ...Object.fromEntries(variables), ...container.env },
    runtime: withDevices(container, assignedIds),
  };
}

function withDevices({ runtime }: ContainerSpec, assignedIds: GenericResourceIds): RuntimeOptions {
  const ids = Object.values(assignedIds).flat();
  const paths = ids.filter((id) => id.startsWith("/dev/"));
  const names = ids.filter((id) => CDI_NAME.test(id));
  const devices = paths.map((path) => ({ source: path, target: path, permissions: "rwm" }));
  return {
    ...runtime,
    ...(devices.length === 0 ? {} : { devices: [...(runtime.devices ?? []), ...devices] }),
    ...(names.length === 0
      ? {}
      : {
          deviceRequests: [
            ...(runtime.deviceRequests ?? []),
            { driver: "cdi", ids: names, capabilities: [], options: {} },
          ],
        }),
  };
}

/**
 * Matches a Container Device Interface name (vendor.com/class=name):
 * https://github.com/cncf-tags/container-device-interface/blob/main/SPEC.md
 */
const CDI_NAME = /^[A-Za-z0-9.-]+\/[A-Za-z0-9_-]+=[^,\s]+$/;

/** True if the service's tasks can receive connections by address, name or published port. */
function acceptsConnections({ mode, template }: ServiceSpec): boolean {
  return !isJobMode(mode) && template.container.networkMode === undefined;
}

/** Expands placeholders in the values that can differ between tasks: environment, host name and bind mount sources. */
function expandPlaceholders(state: State, task: Task, serviceName: string, container: ContainerSpec): ContainerSpec {
  const { env, hostname, mounts } = container;
  const texts = [
    ...Object.values(env),
    hostname ?? "",
    ...mounts.map((mount) => (mount.kind === "bind" ? mount.source : "")),
  ];
  if (!texts.some((text) => text.includes("{{"))) return container;
  const values = templateValues(state, task, serviceName);
  const fill = (text: string): string => fillTemplate(text, values);
  return {
    ...container,
    env: Object.fromEntries(Object.entries(env).map(([name, value]) => [name, fill(value)])),
    ...(hostname === undefined ? {} : { hostname: fill(hostname) }),
    mounts: mounts.map((mount) => (mount.kind === "bind" ? { ...mount, source: fill(mount.source) } : mount)),
  };
}

/** Returns the values of a task's placeholders. */
export function templateValues(
  state: State,
  { id, serviceId, nodeId, slot }: Pick<Task, "id" | "serviceId" | "nodeId" | "slot">,
  serviceName: string,
): TemplateValues {
  const platform = nodeId === undefined ? undefined : state.nodeStatus.get(nodeId)?.platform;
  const node = nodeId === undefined ? undefined : state.node.get(nodeId);
  return {
    serviceId,
    serviceName,
    nodeId: nodeId ?? "",
    nodeName: node?.name ?? "",
    os: platform?.os ?? "",
    arch: platform?.arch ?? "",
    taskId: id,
    taskName: `${serviceName}.${slot === 0 ? (node?.name ?? "") : slot}`,
    slot,
  };
}

/** Lists the volumes that a task mounts. A volume must already exist if it is external or was created on this node. */
export function volumesOf(
  state: State,
  task: Task,
  nodeId: NodeId,
  template: TaskTemplate,
): readonly VolumeAssignment[] {
  const names = new Set<string>();
  for (const mount of template.container.mounts)
    if (mount.kind === "volume") names.add(mountedVolumeName(mount, task.slot));
  const volumes: VolumeAssignment[] = [];
  for (const volume of state.volume.values()) {
    if (!names.has(volume.name)) continue;
    const pin = pinOf(state, volume.id);
    const { lineage } = pin;
    const isUsed = createdNodesOf(pin).includes(nodeId);
    const hasSubpath = template.container.mounts.some(
      (mount) => mount.kind === "volume" && mount.subpath !== undefined,
    );
    volumes.push({
      name: volume.name,
      driver: volume.driver,
      driverOpts: volume.driverOpts,
      labels: volume.labels,
      external: volume.external,
      mustExist: volume.external || isUsed,
      ...(!isUsed && isNodeLocalVolume(volume) && { isFirstUse: true }),
      ...sentFileFields(state, volume, task),
      ...(hasSubpath && volume.folder !== undefined && { isLocalPath: true }),
      // `lineage` identifies the version of the data that the task must get. `hadHistory` makes the agent refuse a
      // volume that Docker has created again. `checksDriver` makes it refuse a volume with another driver or options.
      ...(lineage !== undefined && copyOn(pin, nodeId, "current")
        ? { lineage, otherCopies: otherCopiesOf(state, volume, task) }
        : {}),
      ...(hadHistoryOn(state, volume, nodeId) && { hadHistory: true }),
      ...(hadGenerationOn(pin, nodeId) && { hadGeneration: true }),
      ...(volume.checksDriver && { checksDriver: true }),
      ...(isOnHoldFor(state, volume, task) && { isOnHold: true }),
    });
  }
  return volumes.sort((a, b) => (a.name < b.name ? -1 : 1));
}
