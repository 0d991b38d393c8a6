// Implements the Backend interface, through which the HTTP API reaches the commit queue, the controllers and the nodes.
// A "world" is the stored state plus runtime data such as node reachability.

import type { Backend, NodeSessionStatus, TaskExecOptions, TaskLogOptions } from "#api/backend/backend.ts";
import { inspectCertificate } from "#certificates/inspect.ts";
import { DavitError } from "#core/base/errors.ts";
import type { NodeId, TaskId, TokenId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import { nodesListeningOn } from "#core/commands/network/published-ports.ts";
import { describeExport } from "#core/commands/stacks/describe-export.ts";
import { guarded } from "#core/confinement/guard.ts";
import { isOfflineEdgeNode } from "#core/facts/nodes/nodes.ts";
import { knownFilesOf } from "#core/facts/volumes/sent-files.ts";
import type { Node } from "#core/model/records.ts";
import type { PortSpec } from "#core/model/services/service-spec.ts";
import type { World } from "#core/model/world.ts";
import type { ExecQuery, LogQuery } from "#core/protocol/agent-api.ts";
import type { BackendInput } from "./backend-input.ts";
import { commandContextFactory } from "./base/command-context.ts";
import { readStack } from "./cluster-backups/read-stack.ts";
import { checkLogin } from "./images/login-check-controller.ts";
import { startLineMatcher } from "./monitoring/line-matcher.ts";
import { verifyHostKey, nodeOf } from "./nodes/node-access.ts";
import { drainAndRemoveNode } from "./nodes/remove-node.ts";
import { replaceHost } from "./nodes/replace-host.ts";
import { findData, findMissingVolumes } from "./volumes/clients/volume-store-client.ts";

/** Creates the backend of the API for the real coordinator. */
export function createBackend(input: BackendInput): Backend {
  const { queue, store, coordinator, clock } = input;
  const baseContext = commandContextFactory(input);
  const context = (): CommandContext => ({ ...baseContext(), hasStandby: input.standby.exists() });
  return {
    world: () => coordinator.worldOf(coordinator.displayedState?.() ?? queue.state),
    revision: () => queue.revision,
    epoch: () => input.epoch,
    nowMs: () => clock.nowMs(),
    mutate: (command) => queue.commit((state) => guarded(command)(state, context())),
    dryRun: (command) => guarded(command)(queue.state, context()).result,
    auditDeniedRequest: (entry) => input.auditLog.add(entry),
    onChange: (listener) => coordinator.onChange(listener),
    events: (sinceSeq, limit) => store.events(sinceSeq, limit),
    onEvents: (listener) =>
      queue.onCommit((_changes, _revision, events) => {
        if (events.length > 0) listener(events);
      }),
    audit: (sinceSeq, limit) => readAudit(input, sinceSeq, limit),
    blobs: input.blobs,
    backup: input.backup,
    recoveryInfo: input.recovery,
    clusterBackups: input.clusterBackups,
    notifications: input.notifications,
    standby: input.standby,
    usage: input.usage,
    controllers: input.controllers,
    dashboardStatusOf: input.dashboardStatusOf,
    ownNodeId: input.ownNodeId,
    storageStatus: () => ({ ...input.storage(), refusedUploadBytes: input.blobs.refusedBytes }),
    joinNode: (...args) => joinNode(input, ...args),
    inviteNode: (request, actor) => input.invitations.invite(request, actor),
    joiningHosts: () => input.joins.joiningHosts(),
    upgradeNode: (id, request, onProgress, signal) =>
      input.upgrades.upgrade(nodeOf(input, id), request, onProgress, signal),
    ...nodeRemovalCalls(input, context),
    verifyHostKey: (id, fingerprint, address = nodeOf(input, id).address) =>
      verifyHostKey(input.links, { ...nodeOf(input, id), address }, fingerprint),
    ...logCalls(input),
    openExec: async (id, options) => await input.calls.exec(nodeOfTask(input, id), id, execQuery(options)),
    openTaskStream: async (id, request) => await input.calls.taskStream(nodeOfTask(input, id), id, request),
    ...imageCalls(input),
    nodeState: (id) => input.calls.state(nodeOf(input, id)),
    ...volumeCalls(input),
    ingressStats: (id) => input.calls.trafficStats(nodeOf(input, id)),
    currentListeners: (ports) => askForListeners(input, ports),
    measurePeer: (id, peer, withStream) => input.calls.measurePeer(nodeOf(input, id), peer, withStream),
    encrypt: input.encrypt,
    encryptSecret: input.encryptSecret,
    exportStack: (stack) =>
      describeExport(queue.state, stack, ({ sealed }) =>
        JSON.parse(Buffer.from(input.decrypt(sealed), "base64").toString()),
      ),
    encryptCertificate: (...args) => encryptCertificate(input, ...args),
    renewalJitterOf: input.jitterOf,
    ...tokenUseCalls(input),
  };
}

async function askForListeners(
  { queue, calls }: BackendInput,
  ports: readonly PortSpec[],
): ReturnType<Backend["currentListeners"]> {
  const answers = await Promise.allSettled(
    nodesListeningOn(queue.state, ports).map(async (node) => [node.id, await calls.listeners(node)] as const),
  );
  return new Map(answers.filter((answer) => answer.status === "fulfilled").map(({ value }) => value));
}

function tokenUseCalls({ queue, clock }: BackendInput): Pick<Backend, "recordTokenUse" | "tokenLastUsedMs"> {
  const lastUsedMs = new Map<TokenId, number>();
  return {
    recordTokenUse: (id) => {
      if (!lastUsedMs.has(id))
        for (const other of lastUsedMs.keys()) if (!queue.state.userToken.has(other)) lastUsedMs.delete(other);
      lastUsedMs.set(id, clock.nowMs());
    },
    tokenLastUsedMs: (id) => lastUsedMs.get(id),
  };
}

function joinNode(input: BackendInput, ...[request, ...rest]: Parameters<Backend["joinNode"]>): Promise<NodeId> {
  if (request.replaces === undefined) return input.joins.join(request, ...rest);
  const world = (): World => input.coordinator.worldOf(input.queue.state);
  const nodeSessionStatus = (id: NodeId): NodeSessionStatus => nodeSessionStatusOf(input, id, false);
  return replaceHost({ ...input, world, nodeSessionStatus }, request, ...rest);
}

/** A node's status says whether a removal is running, also after its client has gone. */
function nodeRemovalCalls(
  input: BackendInput,
  context: () => CommandContext,
): Pick<Backend, "removeNode" | "nodeSessionStatus"> {
  const removals = new Set<{ readonly id: NodeId }>();
  const isBeingRemoved = (id: NodeId): boolean => [...removals].some((removal) => removal.id === id);
  return {
    removeNode: (id, options, onProgress) => {
      const removal = { id };
      removals.add(removal);
      return drainAndRemoveNode(input, context, id, options, onProgress).finally(() => removals.delete(removal));
    },
    nodeSessionStatus: (id) => nodeSessionStatusOf(input, id, isBeingRemoved(id)),
  };
}

async function readAudit(
  { auditLog, store }: BackendInput,
  sinceSeq: number,
  limit: number,
): ReturnType<Backend["audit"]> {
  // Ignore a failed flush, so that the audit log stays readable while the disk is full.
  await auditLog.flush().catch(() => undefined);
  return await store.audit(sinceSeq, limit);
}

function nodeSessionStatusOf(input: BackendInput, id: NodeId, isBeingRemoved: boolean): NodeSessionStatus {
  const { coordinator } = input;
  return {
    ...connectionStatus(input, id),
    ...(isBeingRemoved && { isBeingRemoved }),
    needsUpgrade: coordinator.needsUpgrade(id),
    rejectionReason: coordinator.refusalReasonOf(id),
    pause: coordinator.coordinatorPauseOf(id),
    routesLagMs: coordinator.routesLagMs(id),
    upgradeProgress: input.upgradeProgressOf?.(id),
  };
}

function connectionStatus(input: BackendInput, id: NodeId): Pick<NodeSessionStatus, "message" | "failure"> {
  const { node: nodes, removedNode } = input.queue.state;
  if (removedNode.has(id)) return { message: input.cleanupMessageOf(id) };
  const [node, message] = [nodes.get(id), input.coordinator.statusMessageOf(id)];
  const advice = node === undefined || message === "" ? undefined : input.addressAdviceFor(node);
  if (advice === undefined) return { message, failure: input.coordinator.connectionFailureOf(id) };
  return { message: advice.message, failure: { kind: "address_changed", address: advice.address } };
}

function encryptCertificate(
  { clock, encrypt }: BackendInput,
  ...args: Parameters<Backend["encryptCertificate"]>
): ReturnType<Backend["encryptCertificate"]> {
  const { pem, ...rest } = inspectCertificate(...args, clock.nowMs());
  return { ...rest, encryptedPem: encrypt(pem) };
}

function volumeCalls(input: BackendInput) {
  return {
    volumeSizes: (id, names) => input.volumes.sizes(nodeOf(input, id), names),
    continuedOldCopies: (oldId, currentId, names) =>
      input.volumes.findContinued(nodeOf(input, oldId), nodeOf(input, currentId), names),
    missingVolumes: (id, names) => findMissingVolumes(input.volumeStore, nodeOf(input, id), names),
    findData: (id, sources) => findData(input.volumeStore, input.queue.state, nodeOf(input, id), sources),
    repositorySnapshots: (source, viaNode) => input.backups.listSourceSnapshots(source, viaNode),
    earlierSnapshots: (...query) => input.backups.listEarlierSnapshots(...query),
    backupProgress: (id) => input.backups.progressOf(id),
    volumeSnapshots: (volume, viaNode, options) => input.backups.listSnapshots(volume.id, viaNode, options),
    readSnapshotFiles: (volume, ...query) => input.backups.readFiles(volume.id, ...query),
    listFiles: (id, volume, paths) => input.volumes.listFiles(nodeOf(input, id), volume.name, paths),
    hasWrites: async (id, volume) => {
      const request = { volume: volume.name, known: knownFilesOf(input.queue.state, volume) };
      return (await input.volumeStore.checkFiles(nodeOf(input, id), request)).content === "written";
    },
    readVolume: (id, { name, backup }) =>
      input.volumes.exportArchive(nodeOf(input, id), { volume: name, mayPause: backup?.pause !== false }),
    readStackData: (all, attempt, signal) => {
      const placed = all.map((data) => ({ ...data, holder: nodeOf(input, data.nodeId) }));
      const { newId } = commandContextFactory(input)();
      return readStack({ ...input, newId }, placed, attempt, signal);
    },
    // An upload has no record, so nothing else tells the cleanup of data that the node could not delete at once.
    receiveVolume: (id, ...upload) =>
      input.volumes.importArchive(nodeOf(input, id), ...upload).catch((error: unknown) => {
        input.stagingCleanup.checkAgain(id);
        throw error;
      }),
    volumeFingerprint: (id, name) => input.volumes.fingerprint(nodeOf(input, id), name),
    checkOldData: (id, ...names) => input.volumes.checkOldData(nodeOf(input, id), ...names),
    knownDatabase: (id, place) => input.databases.known(id, place),
    lookForDatabases: (data) => input.databases.refresh(data),
    moveProgress: (id) => input.transfers.progressOf(id),
    checkVolumeMove: (transfer) => input.transfers.checkMove(transfer),
    discardStagedImport: (id, volume) =>
      input.volumes.discardStaging(nodeOf(input, id), volume).finally(() => input.stagingCleanup.checkAgain(id)),
  } satisfies Partial<Backend>;
}

function nodeOfTask(input: BackendInput, id: TaskId): Node {
  const task = input.queue.state.task.get(id);
  if (task === undefined) throw new DavitError("not_found", `there is no task ${id} any more`);
  if (task.nodeId === undefined) {
    throw new DavitError(
      "unavailable",
      `cannot reach task ${id}: it has no node yet: ${task.waitReason ?? "it is pending"}`,
      {
        hint: "see what it waits for: `davit service ps SERVICE`",
      },
    );
  }
  const node = nodeOf(input, task.nodeId);
  if (isOfflineEdgeNode(input.coordinator.worldOf(input.queue.state), node.id))
    throw new DavitError("unavailable", `cannot reach task ${id}: its node ${node.name} is offline`, {
      hint: "try again when `davit node ls` shows the node as ready. `davit status` says what to check",
    });
  return node;
}

function logCalls(
  input: BackendInput,
): Pick<Backend, "taskLogs" | "listLogs" | "readLogs" | "startLineMatcher" | "accessLog"> {
  return {
    taskLogs: async (id, options, onLine, signal) => {
      const attempt = options.attempt === undefined ? {} : { attempt: String(options.attempt) };
      await input.calls.logs(nodeOfTask(input, id), id, { ...logQuery(options), ...attempt }, onLine, signal);
    },
    listLogs: async (id, request) => await input.calls.listLogs(nodeOf(input, id), request),
    readLogs: async (id, request, onMessage, signal) =>
      await input.calls.readLogs(nodeOf(input, id), request, onMessage, signal),
    startLineMatcher: (pattern, signal) => startLineMatcher(input.clock, pattern, signal),
    accessLog: (id, service, options, onLine, signal) =>
      input.calls.accessLog(nodeOf(input, id), { service, ...logQuery(options) }, onLine, signal),
  };
}

function logQuery({ follow, tail, since }: TaskLogOptions): LogQuery {
  return {
    follow: follow ? "1" : "0",
    ...(tail === undefined ? {} : { tail: String(tail) }),
    ...optionalField("since", since),
  };
}

function execQuery({ argv, tty, cols, rows, user, workingDir, env }: TaskExecOptions): ExecQuery {
  return {
    argv: JSON.stringify(argv),
    tty: tty ? "1" : "0",
    ...(cols === undefined ? {} : { cols: String(cols) }),
    ...(rows === undefined ? {} : { rows: String(rows) }),
    ...optionalField("user", user),
    ...optionalField("workdir", workingDir),
    ...(env === undefined ? {} : { env: JSON.stringify(env) }),
  };
}

function imageCalls(
  input: BackendInput,
): Pick<Backend, "inspectImage" | "resolveImage" | "evictImages" | "checkLogin"> {
  return {
    evictImages: async (id) => await input.calls.evictImages(nodeOf(input, id)),
    inspectImage: async (id, request) => await input.calls.inspectImage(nodeOf(input, id), request),
    resolveImage: async (id, image) => await input.calls.resolveImage(nodeOf(input, id), image),
    checkLogin: (request) => checkLogin(input.coordinator.worldOf(input.queue.state), input.calls, request),
  };
}
