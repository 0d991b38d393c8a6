// Executes one planned operation against Docker and returns its outcome. The planner chooses the operations, and
// plan/outcome.ts interprets the outcomes.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { TaskId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { registryOf } from "#core/model/access/registry-key.ts";
import type { LoginsAssignment, VolumeAssignment } from "#core/model/assignments.ts";
import type { DataCheck } from "#core/model/records.ts";
import { copyNameOf, isClusterImage } from "#core/model/services/image.ts";
import type { Mount } from "#core/model/services/mounts.ts";
import type { Clock } from "#ports/clock.ts";
import {
  type ContainerEngine,
  type ContainerRequest,
  type DownloadProgress,
  EngineError,
  type HostPathsByTarget,
} from "#ports/container-engine.ts";
import type { ConnectionCounter, ContainerNetwork } from "#ports/node-network.ts";
import { findBridgeMismatch } from "../engine/bridge-options.ts";
import { RESOLV_CONF } from "../engine/create-body.ts";
import { splitReference } from "../engine/image-reference.ts";
import { readLastLogLines } from "../engine/run-command.ts";
import { BRIDGE, type DataWait, type ImageInspection, type Operation, type Outcome } from "../plan/base/types.ts";
import { NO_SPACE_PATTERN } from "../plan/outcome.ts";
import type { ConfigStore } from "../state/config-store.ts";
import type { SecretStore } from "../state/secret-store.ts";
import type { EngineView } from "./engine-view.ts";
import type { FutilePulls } from "./futile-pulls.ts";
import { runPostStart, runPreStop } from "./hooks.ts";
import type { SlowDownloads } from "./slow-downloads.ts";

/**
 * The large folders that tasks on this node mount. Each is stored like an image, and identified by an image reference.
 */
export type StoredFolders = {
  readonly references: ReadonlySet<string>;
  /** Resolves when the node has the folder. Rejects with a DavitError. */
  fetch(reference: string): Promise<void>;
  /** Returns the folder's host path. */
  prepareMount(reference: string): Promise<string>;
  /** Writes the folder's files to the directory of a new volume. */
  fillVolume(reference: string, path: string): Promise<void>;
};

export type FetchImage = (reference: string, onProgress: (progress: DownloadProgress) => void) => Promise<void>;

export type ExecuteContext = {
  readonly engine: ContainerEngine;
  readonly view: EngineView;
  readonly clock: Clock;
  readonly logins: () => LoginsAssignment["logins"];
  readonly configs: ConfigStore;
  readonly secrets: SecretStore;
  readonly containerNetwork: ContainerNetwork;
  /**
   * Loads an image from the cluster's own image store into Docker. If this function is absent, Docker pulls such images
   * from a registry.
   */
  readonly fetchImage?: FetchImage | undefined;
  /** Gets a registry's image from another node. */
  readonly copyImage?: ((reference: string) => Promise<void>) | undefined;
  /** Removes old images if space is short, or if the disk has proved to be full. */
  readonly makeRoom?: ((isFull?: boolean) => Promise<void>) | undefined;
  readonly folders?: StoredFolders | undefined;
  /** Fetches a config's contents from the coordinator. Rejects with a DavitError. */
  readonly fetchConfig: (config: string) => Promise<Uint8Array>;
  readonly connectionCounter: ConnectionCounter | undefined;
  /** Recreates a task's secret files on tmpfs, in case the host has rebooted since its container was created. */
  readonly restoreSecrets: (taskId: TaskId) => Promise<void>;
  /**
   * Rejects if this node's copy of one of the task's volumes is outdated, because newer data has superseded it.
   * Otherwise records that the task is about to use the volumes.
   */
  readonly checkAndRecordVolumeUse: (taskId: TaskId) => Promise<void>;
  /** Returns why the task must wait for its data. */
  readonly findDataWait: (taskId: TaskId) => Promise<DataWait | undefined>;
  readonly checkData: (taskId: TaskId) => Promise<DataCheck | undefined> | undefined;
  /**
   * If the task has a lease (a time-limited right to run), sets the container's parent cgroup to one that the host's
   * watchdog monitors. Otherwise returns the request unchanged.
   */
  readonly withCgroup: (request: ContainerRequest) => Promise<ContainerRequest>;
  /** Returns whether a task may still be started. The result can change, so call this again after an await. */
  readonly mayStart: (taskId: TaskId) => boolean;
  /** Writes the agent's record of each task to disk. Called before a container is created, restarted, resized or removed. */
  readonly flushRunRecords: () => Promise<void>;
  readonly downloads: SlowDownloads;
  readonly futilePulls: FutilePulls;
  /** Logs a failure that does not affect the outcome. */
  readonly warn: (text: string) => void;
};

/**
 * Runs the operation and never rejects: a failure is returned as an outcome. The cached containers in `view` are
 * updated before the outcome is returned.
 */
export async function execute(context: ExecuteContext, operation: Operation): Promise<Outcome> {
  try {
    return await dispatch(context, operation);
  } catch (error) {
    return {
      ok: false,
      errorKind: errorKindOf(error),
      reason: reasonOf(error),
      ...(error instanceof EngineError && { isFromEngine: true }),
    };
  }
}

function errorKindOf(error: unknown): string {
  if (error instanceof EngineError) return error.kind;
  return error instanceof DavitError ? error.code : "failed";
}

function dispatch(context: ExecuteContext, operation: Operation): Promise<Outcome> {
  switch (operation.kind) {
    case "inspectBridge":
    case "createBridge":
    case "removeBridge":
      return runBridgeOperation(context, operation);
    case "inspectImage":
    case "pull":
      return runImageOperation(context, operation);
    case "inspectVolume":
    case "createVolume":
      return runVolumeOperation(context, operation);
    case "fetchConfig":
      return fetchConfig(context, operation);
    case "countConnections":
      return countConnections(context, operation);
    case "postStart":
      return postStart(context, operation);
    default:
      return runContainerOperation(context, operation);
  }
}

type OperationOf<Kind extends Operation["kind"]> = Extract<Operation, { readonly kind: Kind }>;

async function countConnections(
  { connectionCounter }: ExecuteContext,
  { address, usedInPid }: OperationOf<"countConnections">,
): Promise<Outcome> {
  const counting =
    usedInPid === undefined
      ? connectionCounter?.countOpenConnectionsTo(address)
      : connectionCounter?.countUsedConnections(usedInPid);
  return { ok: true, connections: (await counting) ?? 0 };
}

async function runBridgeOperation(
  { engine, clock, containerNetwork }: ExecuteContext,
  operation: OperationOf<"inspectBridge" | "createBridge" | "removeBridge">,
): Promise<Outcome> {
  switch (operation.kind) {
    case "inspectBridge": {
      const network = await engine.inspectNetwork(BRIDGE);
      if (network === undefined) return { ok: true, bridge: { kind: "missing" } };
      const { subnet, members, options } = network;
      const mismatch = findBridgeMismatch(options, await containerNetwork.bridgeOptions(BRIDGE));
      const mismatchField = optionalField("mismatch", mismatch);
      return {
        ok: true,
        bridge: { kind: "present", subnet, containerCount: members.length, ...mismatchField, atMs: clock.nowMs() },
      };
    }
    case "createBridge":
      await engine.createNetwork(BRIDGE, operation.subnet, await containerNetwork.bridgeOptions(BRIDGE), {
        "davit.bridge": "1",
      });
      return {
        ok: true,
        bridge: { kind: "present", subnet: operation.subnet, containerCount: 0, atMs: clock.nowMs() },
      };
    case "removeBridge":
      await engine.removeNetwork(BRIDGE);
      return { ok: true, bridge: { kind: "missing" } };
  }
}

async function runImageOperation(
  context: ExecuteContext,
  operation: OperationOf<"inspectImage" | "pull">,
): Promise<Outcome> {
  const { clock, downloads, fetchImage, makeRoom } = context;
  if (operation.kind === "inspectImage") return { ok: true, image: await inspectImage(context, operation.image) };
  const download = (): Promise<void> =>
    downloads.track(operation.image, (onProgress) =>
      fetchImage !== undefined && isClusterImage(operation.image)
        ? fetchImage(operation.image, onProgress)
        : pullOrCopy(context, operation, onProgress),
    );
  const downloadWithRoom = async (): Promise<void> => {
    try {
      await download();
    } catch (error) {
      if (makeRoom === undefined || !reasonOf(error).includes("no space left on device")) throw error;
      await makeRoom(true);
      await download();
    }
  };
  // For a stored image, the node makes room when the coordinator offers it.
  if (isClusterImage(operation.image)) await downloadWithRoom();
  else {
    await makeRoom?.();
    await context.futilePulls.run(operation.image, operation.isRetry === true, downloadWithRoom);
  }
  return { ok: true, image: await inspectImage(context, operation.image, clock.nowMs()) };
}

/** If no other node has the image either, the registry's error counts, because that is what a user can mend. */
async function pullOrCopy(
  { engine, view, logins, copyImage, warn }: ExecuteContext,
  operation: OperationOf<"pull">,
  onProgress: (progress: DownloadProgress) => void,
): Promise<void> {
  const { image } = operation;
  try {
    await engine.pullImage(referenceToPull(operation), logins()[registryOf(image)], onProgress);
  } catch (error) {
    const isOwnFault =
      ["unreachable", "wrong_platform"].includes(errorKindOf(error)) || NO_SPACE_PATTERN.test(reasonOf(error));
    const isWanted = copyNameOf(image) !== undefined && view.images.get(image)?.kind !== "present";
    if (copyImage === undefined || !isWanted || isOwnFault) throw error;
    await copyImage(image).catch((copyError: unknown) => {
      warn(`cannot get image ${image} from another node: ${reasonOf(copyError)}`);
      throw NO_SPACE_PATTERN.test(reasonOf(copyError)) ? copyError : error;
    });
  }
}

/**
 * A pull of `name:tag@digest` also sets the tag on the node, where other stacks use it. So the tag is left out unless
 * the digest is known to belong to it.
 */
function referenceToPull({ image, isDigestOfTag }: OperationOf<"pull">): string {
  if (isDigestOfTag === true || !image.includes("@")) return image;
  const { repository, tag: digest } = splitReference(image);
  return `${repository}@${digest}`;
}

async function runVolumeOperation(
  { engine, clock, configs, folders }: ExecuteContext,
  operation: OperationOf<"inspectVolume" | "createVolume">,
): Promise<Outcome> {
  if (operation.kind === "inspectVolume") {
    const found = await engine.inspectVolume(operation.volume);
    // A volume counts as missing until its initial contents are completely written.
    if (found === undefined || (await configs.hasIncompleteInitialFiles(operation.volume)))
      return { ok: true, volume: { kind: "missing", atMs: clock.nowMs() } };
    return { ok: true, volume: { kind: "present", atMs: clock.nowMs(), ...found } };
  }
  const { driver, driverOpts: options, image } = operation.volume;
  await configs.createVolume(operation.volume, async () => {
    const path = await engine.createVolume(operation.volume);
    if (image !== undefined) await requireFolders(folders).fillVolume(image, path);
    return path;
  });
  return { ok: true, volume: { kind: "present", atMs: clock.nowMs(), driver, options } };
}

/** Writes the files that were sent for a volume to an empty directory. */
export function writeSentFiles(
  { configs, folders }: Pick<ExecuteContext, "configs" | "folders">,
  volume: VolumeAssignment,
  path: string,
): Promise<void> {
  return volume.image === undefined
    ? configs.writeFiles(volume, path)
    : requireFolders(folders).fillVolume(volume.image, path);
}

async function runContainerOperation(
  context: ExecuteContext,
  operation: OperationOf<"create" | "start" | "resize" | "readExitInfo" | "stop" | "remove">,
): Promise<Outcome> {
  const { engine, view, flushRunRecords } = context;
  switch (operation.kind) {
    case "create": {
      const dataWait = await context.findDataWait(operation.taskId);
      if (dataWait !== undefined) return { ok: true, dataWait };
      await flushRunRecords();
      const { name, labels } = operation.request;
      const containerId = await createContainer(context, await context.withCgroup(operation.request));
      view.put({ id: containerId, name, labels, state: "created", imageId: "" });
      return { ok: true, containerId };
    }
    case "start":
      if (operation.isRetry) {
        await view.inspect(operation.containerId);
        // Starting an exited container would run it a second time.
        const { state, startedAtMs } = view.container(operation.containerId) ?? {};
        const isUnstarted =
          state === "created" || (state === "exited" && startedAtMs === operation.again?.earlierStartMs);
        if (!isUnstarted) return { ok: true };
      }
      if (operation.again !== undefined) {
        await flushRunRecords();
        await prepareFiles(context, operation.again.mounts);
      }
      return await start(context, operation);
    case "resize":
      await flushRunRecords();
      await engine.updateContainer(operation.containerId, operation.resources, operation.memorySwapBytes);
      return { ok: true };
    case "readExitInfo":
      await collectExitInfo(context, operation);
      return { ok: true };
    case "stop":
      await stop(context, operation);
      await view.inspect(operation.containerId);
      return { ok: true };
    case "remove":
      await flushRunRecords();
      await engine.removeContainer(operation.containerId);
      view.delete(operation.containerId);
      return { ok: true };
  }
}

/** Each step may be slow, and the task may have been asked to stop or have lost its lease meanwhile. */
async function start(context: ExecuteContext, { taskId, containerId }: OperationOf<"start">): Promise<Outcome> {
  const dataWait = await context.findDataWait(taskId);
  if (dataWait !== undefined) return { ok: true, dataWait };
  if (!context.mayStart(taskId)) return { ok: true };
  await context.checkAndRecordVolumeUse(taskId);
  await context.restoreSecrets(taskId);
  if (context.mayStart(taskId)) await context.view.startAndInspect(containerId);
  return { ok: true };
}

async function inspectImage(context: ExecuteContext, reference: string, pulledAtMs?: number): Promise<ImageInspection> {
  const image = await context.engine.inspectImage(reference);
  if (image === undefined) return { kind: "missing" };
  const digest = optionalField("digest", image.digest);
  return {
    kind: "present",
    hasHealthCheck: image.hasHealthCheck,
    ...optionalField("volumes", image.volumes),
    ...digest,
    ...optionalField("pulledAtMs", pulledAtMs),
  };
}

async function fetchConfig(context: ExecuteContext, operation: OperationOf<"fetchConfig">): Promise<Outcome> {
  const store = operation.isSecret === true ? context.secrets : context.configs;
  if (isClusterImage(operation.config)) await requireFolders(context.folders).fetch(operation.config);
  else await store.save(operation.config, await context.fetchConfig(operation.config));
  return { ok: true };
}

function requireFolders(folders: StoredFolders | undefined): StoredFolders {
  if (folders === undefined) throw new DavitError("not_supported", "this node cannot keep large folders");
  return folders;
}

type CreateContext = Pick<ExecuteContext, "engine" | "configs" | "secrets" | "folders" | "containerNetwork">;

/** Creates a container with its secrets and configs, which the node must have. Returns its ID. */
export async function createContainer(context: CreateContext, given: ContainerRequest): Promise<string> {
  const request = await withSecretVariables(context, given);
  return await context.engine.createContainer(request, await prepareMounts(context, request));
}

/** Prepares the files that the container mounts. Returns their host paths, keyed by the path in the container. */
async function prepareMounts(context: CreateContext, { task, main }: ContainerRequest): Promise<HostPathsByTarget> {
  const { containerNetwork } = context;
  // A sidecar shares the network of a main container, and mounts that container's resolv.conf. Without this mount,
  // Docker would give the sidecar the same file, but writable.
  const hasOwnResolvConf = task.container.mounts.some(({ target }) => target === RESOLV_CONF);
  const resolvConfPath = containerNetwork.findResolvConfPath(main === undefined || hasOwnResolvConf ? task : main.task);
  return { ...optionalField(RESOLV_CONF, resolvConfPath), ...(await prepareFiles(context, task.container.mounts)) };
}

async function prepareFiles(
  { configs, secrets, folders }: CreateContext,
  mounts: readonly Mount[],
): Promise<HostPathsByTarget> {
  const paths: Record<string, string> = {};
  for (const mount of mounts)
    if (mount.kind === "folder" && mount.image !== undefined)
      paths[mount.target] = await requireFolders(folders).prepareMount(mount.image);
    else if (mount.kind === "config" || mount.kind === "folder")
      paths[mount.target] = await configs.prepareMount(mount);
    else if (mount.kind === "secret") paths[mount.target] = await secrets.prepareMount(mount);
  return paths;
}

/** Adds secret values as environment variables. The returned request is sent only to Docker and is not stored. */
async function withSecretVariables({ secrets }: CreateContext, request: ContainerRequest): Promise<ContainerRequest> {
  const { task } = request;
  const { secretEnv = [] } = task.container;
  if (secretEnv.length === 0) return request;
  const env: Record<string, string> = { ...task.container.env };
  for (const use of secretEnv) env[use.variable] = await secrets.readAsEnvValue(use);
  return { ...request, task: { ...task, container: { ...task.container, env } } };
}

/** If the container exits while its hooks run, the exit is reported instead of the hook failure. */
async function postStart(
  { engine, clock, view }: ExecuteContext,
  operation: OperationOf<"postStart">,
): Promise<Outcome> {
  const { containerId } = operation;
  try {
    await runPostStart(engine, clock, containerId, operation.hooks);
    return { ok: true };
  } catch (error) {
    await view.inspect(containerId);
    if (view.container(containerId)?.state === "running") throw error;
    return { ok: false, errorKind: "ended", reason: reasonOf(error) };
  }
}

/**
 * Runs the pre_stop hooks and stops the container. Kills the container if Docker has not stopped it within the grace
 * period plus a margin.
 */
async function stop(context: ExecuteContext, operation: OperationOf<"stop">): Promise<void> {
  const { engine, clock, warn } = context;
  const { containerId, hooks, graceMs } = operation;
  const remainingGraceMs =
    graceMs === undefined || hooks.length === 0
      ? graceMs
      : await runPreStop(engine, clock, containerId, hooks, graceMs, warn);
  try {
    await engine.stopContainer(containerId, remainingGraceMs);
  } catch (error) {
    if (!(error instanceof EngineError && error.kind === "timeout")) throw error;
    await engine.killContainer(containerId);
  }
}

/** Caches an exited container's state and last log lines. */
async function collectExitInfo(
  context: ExecuteContext,
  { taskId, containerId, sinceMs }: OperationOf<"readExitInfo">,
): Promise<void> {
  const { engine, view } = context;
  await view.inspect(containerId);
  const container = view.container(containerId);
  if (container === undefined) return;
  const lastOutput = await readLastLogLines(engine, containerId, container.tty === true, sinceMs);
  const dataCheck = await context.checkData(taskId);
  view.put({ ...container, exitInfo: { lastOutput, ...(dataCheck && { dataCheck }) } });
}
