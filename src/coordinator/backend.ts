// Implements the Backend interface, through which the HTTP API reaches the commit queue, the controllers and the nodes.
// A "world" is the stored state plus runtime data such as node reachability.

import { inspectCertificate } from "../certificates/inspect.ts";
import type {
  Backend,
  NodeRemovalOptions,
  NodeSessionStatus,
  TaskExecOptions,
  TaskLogOptions,
} from "../api/backend.ts";
import type { Command, CommandContext } from "../core/commands/command.ts";
import { checkNodeRemoval } from "../core/commands/checks/check-node-removal.ts";
import { withinLimits } from "../core/commands/limits.ts";
import { mountsVolume } from "../core/facts/volume-users.ts";
import type { NodeRemoval } from "../core/commands/volumes/node-data.ts";
import { checkGatewayIsNotNeeded } from "../core/commands/edge-settings.ts";
import { removeNode, updateNode } from "../core/commands/nodes.ts";
import { guardDisputedNames } from "../core/confinement/disputed-names.ts";
import { recordFormerNames } from "../core/confinement/former-names.ts";
import { guardSecretValues } from "../core/confinement/secret-values.ts";
import { guardSharedNames } from "../core/confinement/shared-names.ts";
import { guardTokenContent } from "../core/confinement/token-content.ts";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import type { NodeId, TaskId, TokenId } from "../core/model/ids.ts";
import type { Node, Task, Volume } from "../core/model/records.ts";
import type { JoinProgress } from "../contract/nodes.ts";
import type { State, World } from "../core/model/world.ts";
import type { ExecQuery, LogQuery } from "../core/protocol/agent-api.ts";
import { engineDownCondition, isOfflineEdgeNode, nodesAtSameAddress } from "../core/facts/nodes.ts";
import { hasReleasedResources, isCompleted, isDesiredOrNotTerminated, leasedTasks } from "../core/facts/tasks.ts";
import type { HostCommands } from "../ports/host-shell.ts";
import type { Store } from "../ports/store.ts";
import { uninstallFromHost } from "../ssh/bootstrap/remove-host.ts";
import type { AgentCalls } from "./agent-client/agent-calls.ts";
import { type ContextSources, commandContextFactory } from "./command-context.ts";
import type { AgentUpgrades } from "./nodes/agent-upgrades.ts";
import type { CommitQueue } from "./commit-queue.ts";
import type { Coordinator } from "./coordinator.ts";
import type { NodeJoiner } from "./nodes/join.ts";
import { checkLogin } from "./images/login-check-controller.ts";
import { replaceHost } from "./nodes/replace-host.ts";
import type { StagingCleanupController } from "./volumes/staging-cleanup-controller.ts";
import type { VolumeBackupController } from "./volumes/volume-backup-controller.ts";
import type { VolumeClient } from "./volumes/volume-client.ts";
import { findMissingVolumes, type VolumeStoreClient } from "./volumes/volume-store-client.ts";
import type { VolumeTransferController } from "./volumes/volume-transfer-controller.ts";
import type { AuditLogController } from "./audit-log-controller.ts";
import { type AccessLinks, removeKeyFromUnusedJumpHosts, verifyHostKey } from "./nodes/node-access.ts";
import { startLineMatcher } from "./logs/line-matcher.ts";
import { isEdgeNode } from "../core/facts/sites.ts";
import { REMOVAL_SCRIPT_FILE } from "../ssh/bootstrap/removal.ts";

export type BackendInput = ContextSources & {
  readonly queue: CommitQueue;
  readonly store: Pick<Store, "events" | "audit">;
  readonly coordinator: Pick<
    Coordinator,
    | "worldOf"
    | "onChange"
    | "statusMessageOf"
    | "connectionFailureOf"
    | "needsUpgrade"
    | "refusalReasonOf"
    | "coordinatorPauseOf"
    | "routesLagMs"
  > &
    Partial<Pick<Coordinator, "displayedState">>;
  readonly joins: Pick<NodeJoiner, "join" | "joiningHosts">;
  readonly invitations: { readonly invite: Backend["inviteNode"] };
  readonly upgrades: Pick<AgentUpgrades, "upgrade">;
  readonly upgradeProgressOf?: (id: NodeId) => string | undefined;
  readonly calls: AgentCalls;
  readonly volumes: Pick<
    VolumeClient,
    | "sizes"
    | "findContinued"
    | "fingerprint"
    | "checkOldData"
    | "listFiles"
    | "exportArchive"
    | "importArchive"
    | "discardStaging"
  >;
  readonly volumeStore: Pick<VolumeStoreClient, "list">;
  readonly transfers: Pick<VolumeTransferController, "checkMove">;
  readonly backups: Pick<VolumeBackupController, "listSnapshots" | "listSourceSnapshots">;
  readonly stagingCleanup: Pick<StagingCleanupController, "checkAgain">;
  /** Returns the reason why the host of a removed node has not been cleaned up yet. */
  readonly cleanupMessageOf: (id: NodeId) => string;
  /** If davit has found a lost node at a new address, returns the command with which a user can set that address. */
  readonly addressAdviceFor: (node: Node) => { readonly message: string; readonly address: string } | undefined;
  readonly links: AccessLinks;
  readonly shell: (node: Node) => Promise<HostCommands>;
  readonly encrypt: (text: string) => string;
  readonly encryptSecret: Backend["encryptSecret"];
  /** Maps a certificate's name to a stable number from 0 to 1, which spreads renewals over time. */
  readonly jitterOf: (name: string) => number;
  readonly epoch: number;
  readonly auditLog: Pick<AuditLogController, "add" | "flush">;
  readonly blobs: Backend["blobs"];
  readonly backup: Backend["backup"];
  readonly recovery: Backend["recoveryInfo"];
  readonly notifications: Backend["notifications"];
  readonly standby: Backend["standby"];
  readonly usage: Backend["usage"];
  readonly controllers: Backend["controllers"];
  readonly dashboardStatusOf: Backend["dashboardStatusOf"];
  readonly ownNodeId: Backend["ownNodeId"];
  readonly storage: Backend["storageStatus"];
};

/** Creates the backend of the API for the real coordinator. */
export function createBackend(input: BackendInput): Backend {
  const { queue, store, coordinator, clock } = input;
  const tokenLastUsedMs = new Map<TokenId, number>();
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
    notifications: input.notifications,
    standby: input.standby,
    usage: input.usage,
    controllers: input.controllers,
    dashboardStatusOf: input.dashboardStatusOf,
    ownNodeId: input.ownNodeId,
    storageStatus: input.storage,
    joinNode: (...args) => joinNode(input, ...args),
    inviteNode: (request, actor) => input.invitations.invite(request, actor),
    joiningHosts: () => input.joins.joiningHosts(),
    upgradeNode: (id, request, onProgress, signal) =>
      input.upgrades.upgrade(nodeOf(input, id), request, onProgress, signal),
    ...nodeRemovalCalls(input, context),
    verifyHostKey: (id, fingerprint, address = nodeOf(input, id).address) =>
      verifyHostKey(input.links, { ...nodeOf(input, id), address }, fingerprint),
    ...logCalls(input),
    openExec: async (id, options) => {
      const { node } = placedTask(input, id);
      return await input.calls.exec(node, id, execQuery(options));
    },
    openTaskStream: async (id, request) => await input.calls.taskStream(placedTask(input, id).node, id, request),
    ...imageCalls(input),
    nodeState: (id) => input.calls.state(nodeOf(input, id)),
    ...volumeCalls(input),
    ingressStats: (id) => input.calls.trafficStats(nodeOf(input, id)),
    measurePeer: (id, peer, withStream) => input.calls.measurePeer(nodeOf(input, id), peer, withStream),
    encrypt: input.encrypt,
    encryptSecret: input.encryptSecret,
    encryptCertificate: (...args) => encryptCertificate(input, ...args),
    renewalJitterOf: input.jitterOf,
    recordTokenUse: (id) => void tokenLastUsedMs.set(id, clock.nowMs()),
    tokenLastUsedMs: (id) => tokenLastUsedMs.get(id),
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

function nodeSessionStatusOf(
  input: BackendInput,
  id: NodeId,
  isBeingRemoved: boolean,
): ReturnType<Backend["nodeSessionStatus"]> {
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

type VolumeCalls = Pick<
  Backend,
  | "volumeSizes"
  | "continuedOldCopies"
  | "missingVolumes"
  | "volumeSnapshots"
  | "repositorySnapshots"
  | "listFiles"
  | "readVolume"
  | "receiveVolume"
  | "volumeFingerprint"
  | "checkOldData"
  | "discardStagedImport"
  | "checkVolumeMove"
>;

function volumeCalls(input: BackendInput): VolumeCalls {
  return {
    volumeSizes: (id, names) => input.volumes.sizes(nodeOf(input, id), names),
    continuedOldCopies: (oldId, currentId, names) =>
      input.volumes.findContinued(nodeOf(input, oldId), nodeOf(input, currentId), names),
    missingVolumes: (id, names) => findMissingVolumes(input.volumeStore, nodeOf(input, id), names),
    repositorySnapshots: (source, viaNode) => input.backups.listSourceSnapshots(source, viaNode),
    volumeSnapshots: (volume, viaNode, options) => input.backups.listSnapshots(volume.id, viaNode, options),
    listFiles: (id, volume) => input.volumes.listFiles(nodeOf(input, id), volume.name),
    readVolume: (id, volume) => input.volumes.exportArchive(nodeOf(input, id), volume),
    // An upload has no record, so nothing else tells the cleanup of data that the node could not delete at once.
    receiveVolume: (id, ...upload) =>
      input.volumes.importArchive(nodeOf(input, id), ...upload).catch((error: unknown) => {
        input.stagingCleanup.checkAgain(id);
        throw error;
      }),
    volumeFingerprint: (id, name) => input.volumes.fingerprint(nodeOf(input, id), name),
    checkOldData: (id, ...names) => input.volumes.checkOldData(nodeOf(input, id), ...names),
    checkVolumeMove: (transfer) => input.transfers.checkMove(transfer),
    discardStagedImport: (id, volume) =>
      input.volumes.discardStaging(nodeOf(input, id), volume).finally(() => input.stagingCleanup.checkAgain(id)),
  };
}

function nodeOf({ queue }: BackendInput, id: NodeId): Node {
  const node = queue.state.node.get(id);
  if (node === undefined) throw new DavitError("not_found", `there is no node ${id}: it was removed`);
  return node;
}

function placedTask(input: BackendInput, id: TaskId): { readonly task: Task; readonly node: Node } {
  const task = input.queue.state.task.get(id);
  if (task === undefined) throw new DavitError("not_found", `there is no task ${id} any more`);
  if (task.nodeId === undefined) {
    throw new DavitError(
      "unavailable",
      `cannot reach task ${id}: it has no node yet: ${task.waitReason ?? "it is pending"}`,
      {
        hint: "see what it waits for: davit service ps",
      },
    );
  }
  const node = nodeOf(input, task.nodeId);
  if (isOfflineEdgeNode(input.coordinator.worldOf(input.queue.state), node.id))
    throw new DavitError("unavailable", `cannot reach task ${id}: its node ${node.name} is offline`, {
      hint: "try again when davit node ls shows the node as ready. davit status says what to check",
    });
  return { task, node };
}

function logCalls(
  input: BackendInput,
): Pick<Backend, "taskLogs" | "listLogs" | "readLogs" | "startLineMatcher" | "accessLog"> {
  return {
    taskLogs: async (id, options, onLine, signal) => {
      const attempt = options.attempt === undefined ? {} : { attempt: String(options.attempt) };
      await input.calls.logs(placedTask(input, id).node, id, { ...logQuery(options), ...attempt }, onLine, signal);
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
    ...(since === undefined ? {} : { since }),
  };
}

function execQuery({ argv, tty, cols, rows, user, workingDir, env }: TaskExecOptions): ExecQuery {
  return {
    argv: JSON.stringify(argv),
    tty: tty ? "1" : "0",
    ...(cols === undefined ? {} : { cols: String(cols) }),
    ...(rows === undefined ? {} : { rows: String(rows) }),
    ...(user === undefined ? {} : { user }),
    ...(workingDir === undefined ? {} : { workdir: workingDir }),
    ...(env === undefined ? {} : { env: JSON.stringify(env) }),
  };
}

/** Timeout for a drain without progress. The removal of a node fails if none of its tasks stops within this time. */
const DRAIN_TIMEOUT_MS = 120_000;
const DRAIN_POLL_INTERVAL_MS = 100;
/** An edge node still counts as ready for a while after its link has failed. */
const EDGE_DRAIN_REMARK = ` (if its link is down, this fails after ${DRAIN_TIMEOUT_MS / 60_000} minutes; --force does not wait)`;

/**
 * Drains the node and cleans its host before deleting the node record, so that the command can be repeated after a
 * failure. With `--force`, does not wait for the drain, and deletes the record even if the host cannot be cleaned. The
 * host is then cleaned when it is reachable again.
 */
async function drainAndRemoveNode(
  input: BackendInput,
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
  input: BackendInput,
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
    "to use this data again, add the host again (davit node add, or davit node invite for an edge node). If the host is gone for good, davit status shows what is left of each volume",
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
  { queue, clock, coordinator }: BackendInput,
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
    if (remaining.length === 0)
      return report({ step: "drain", state: "done", message: "no task is left on the node", elapsedMs });
    if (remaining.length < minRemaining) {
      minRemaining = remaining.length;
      lastProgressMs = clock.bootMs();
    }
    if (clock.bootMs() - lastProgressMs > DRAIN_TIMEOUT_MS) {
      throw new DavitError(
        "timeout",
        `cannot remove ${node.name}: ${remaining.length} of its tasks are still there, and none has stopped for ${DRAIN_TIMEOUT_MS / 1_000} s`,
        {
          hint: `list these tasks with davit ps --node ${node.name}, or use --force to remove the node anyway. It stays drained until you run davit node activate ${node.name}`,
        },
      );
    }
    await clock.sleep(DRAIN_POLL_INTERVAL_MS);
  }
}

/** Adds the checks that hold for the commands of all callers. */
function guarded<Result>(command: Command<Result>): Command<Result> {
  const withNamesChecked = guardDisputedNames(guardSharedNames(guardTokenContent(recordFormerNames(command))));
  return withinLimits(guardSecretValues(withNamesChecked));
}

function imageCalls(input: BackendInput): Pick<Backend, "inspectImage" | "resolveImage" | "checkLogin"> {
  return {
    inspectImage: async (id, request) => await input.calls.inspectImage(nodeOf(input, id), request),
    resolveImage: async (id, image) => await input.calls.resolveImage(nodeOf(input, id), image),
    checkLogin: (request) => checkLogin(input.coordinator.worldOf(input.queue.state), input.calls, request),
  };
}
