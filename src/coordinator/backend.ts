// Implements the Backend interface, through which the HTTP API reaches the commit queue, the controllers and the nodes.

import { inspectCertificate } from "../certificates/inspect.ts";
import type { Backend, TaskExecOptions, TaskLogLine, TaskLogOptions } from "../api/backend.ts";
import type { CommandContext } from "../core/commands/command.ts";
import { mounts } from "../core/commands/volume-users.ts";
import type { Removal } from "../core/commands/node-data.ts";
import { removeNode, updateNode } from "../core/commands/nodes.ts";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import { ID_BYTES, idFromBytes, idSourceFrom, type NodeId, type TaskId, type TokenId } from "../core/model/ids.ts";
import type { Node, Task, Volume } from "../core/model/records.ts";
import type { JoinProgress } from "../contract/nodes.ts";
import type { State } from "../core/model/world.ts";
import type { ExecQuery, LogQuery } from "../core/protocol/agent-api.ts";
import { isOver } from "../core/facts/tasks.ts";
import type { Clock } from "../ports/clock.ts";
import type { NextTick } from "../core/model/job.ts";
import type { Hasher } from "../ports/hasher.ts";
import type { HostCommands } from "../ports/host-shell.ts";
import type { Random } from "../ports/random.ts";
import type { Store } from "../ports/store.ts";
import { removeHost } from "../ssh/bootstrap/remove-host.ts";
import type { AgentCalls } from "./agent-client/agent-calls.ts";
import type { AgentUpgrades } from "./nodes/agent-upgrades.ts";
import type { CommitQueue } from "./commit-queue.ts";
import type { Coordinator } from "./coordinator.ts";
import type { Joins } from "./nodes/join.ts";
import type { VolumeBackups } from "./nodes/volume-backups.ts";
import type { VolumeHosts } from "./nodes/volume-hosts.ts";
import type { VolumeTransfers } from "./nodes/volume-transfers.ts";
import type { RefusalLog } from "./refusal-log.ts";

export type BackendInput = {
  readonly queue: CommitQueue;
  readonly store: Pick<Store, "events" | "audit">;
  readonly coordinator: Pick<
    Coordinator,
    "worldOf" | "onChange" | "messageOf" | "needsUpgrade" | "refusalOf" | "routesBehindMs"
  >;
  readonly joins: Pick<Joins, "join" | "underWay">;
  readonly upgrades: Pick<AgentUpgrades, "upgrade">;
  readonly calls: AgentCalls;
  readonly volumes: Pick<VolumeHosts, "sizes" | "read" | "receive" | "discard">;
  readonly transfers: Pick<VolumeTransfers, "checkMove">;
  readonly backups: Pick<VolumeBackups, "snapshots">;
  /** Returns the reason why the host of a removed node has not been cleaned up yet. */
  readonly cleaningMessageOf: (id: NodeId) => string;
  readonly shell: (node: Node) => Promise<HostCommands>;
  readonly seal: (text: string) => string;
  readonly sealSecret: Backend["sealSecret"];
  readonly unitOf: (name: string) => number;
  /** True if DNS records can be set for ACME challenges. */
  readonly provesByDns: boolean;
  readonly epoch: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly hasher: Hasher;
  readonly nextTick: NextTick;
  readonly refusals: Pick<RefusalLog, "add" | "flush">;
  readonly blobs: Backend["blobs"];
  readonly backup: Backend["backup"];
  readonly recovery: Backend["recovery"];
  readonly usage: Backend["usage"];
  readonly controllers: Backend["controllers"];
};

/** Returns a factory for the context that each command receives in addition to the state. */
export function commandContexts(
  input: Pick<BackendInput, "clock" | "random" | "hasher" | "nextTick" | "provesByDns">,
): () => CommandContext {
  const { clock, random, hasher, nextTick, provesByDns } = input;
  return () => ({
    nowMs: clock.nowMs(),
    newId: idSourceFrom(idFromBytes(random.bytes(ID_BYTES))),
    hash: (text) => hasher.hash(text),
    hashBytes: (bytes) => hasher.hashBytes(bytes),
    nextTick,
    provesByDns,
  });
}

/** Creates the backend of the API for the real coordinator. */
export function createBackend(input: BackendInput): Backend {
  const { queue, store, coordinator, clock } = input;
  const lastUsed = new Map<TokenId, number>();
  const context = commandContexts(input);
  return {
    world: () => coordinator.worldOf(queue.state),
    revision: () => queue.revision,
    epoch: () => input.epoch,
    nowMs: () => clock.nowMs(),
    mutate: (command) => queue.commit((state) => command(state, context())),
    dryRun: (command) => command(queue.state, context()).result,
    refused: (entry) => input.refusals.add(entry),
    onChange: (listener) => coordinator.onChange(listener),
    events: (sinceSeq, limit) => store.events(sinceSeq, limit),
    onEvents: (listener) =>
      queue.onCommit((_changes, _revision, events) => {
        if (events.length > 0) listener(events);
      }),
    audit: async (sinceSeq, limit) => {
      // Ignore a failed flush, so that the audit log stays readable while the disk is full.
      await input.refusals.flush().catch(() => undefined);
      return await store.audit(sinceSeq, limit);
    },
    blobs: input.blobs,
    backup: input.backup,
    recovery: input.recovery,
    usage: input.usage,
    controllers: input.controllers,
    join: (request, onProgress, signal, actor) => input.joins.join(request, onProgress, signal, actor),
    joining: () => input.joins.underWay(),
    upgradeNode: (id, request, onProgress, signal) =>
      input.upgrades.upgrade(nodeOf(input, id), request, onProgress, signal),
    removeNode: (id, options, onProgress) => remove(input, context, id, options, onProgress),
    taskLogs: (id, options, onLine, signal) => taskLogs(input, id, options, onLine, signal),
    openExec: async (id, options) => {
      const { node } = placedTask(input, id);
      return await input.calls.exec(node, id, execQuery(options));
    },
    nodeState: (id) => input.calls.state(nodeOf(input, id)),
    ...volumeCalls(input),
    ingressFigures: (id) => input.calls.ingressFigures(nodeOf(input, id)),
    accessLog: (id, service, options, onLine, signal) =>
      input.calls.accessLog(nodeOf(input, id), { service, ...logQuery(options) }, onLine, signal),
    measurePeer: (id, peer, withStream) => input.calls.measurePeer(nodeOf(input, id), peer, withStream),
    nodeContact: (id) => ({
      message: queue.state.removedNode.has(id) ? input.cleaningMessageOf(id) : coordinator.messageOf(id),
      needsUpgrade: coordinator.needsUpgrade(id),
      refusal: coordinator.refusalOf(id),
      routesBehindMs: coordinator.routesBehindMs(id),
    }),
    seal: input.seal,
    sealSecret: input.sealSecret,
    sealCertificate: (...given) => sealCertificate(input, ...given),
    unitOf: input.unitOf,
    tokenUsed: (id) => void lastUsed.set(id, clock.nowMs()),
    tokenLastUsedMs: (id) => lastUsed.get(id),
  };
}

function sealCertificate(
  { clock, seal }: BackendInput,
  ...given: Parameters<Backend["sealCertificate"]>
): ReturnType<Backend["sealCertificate"]> {
  const { pem, ...rest } = inspectCertificate(...given, clock.nowMs());
  return { ...rest, sealedPem: seal(pem) };
}

type VolumeCalls = Pick<
  Backend,
  "volumeSizes" | "volumeSnapshots" | "readVolume" | "receiveVolume" | "discardVolume" | "checkMove"
>;

function volumeCalls(input: BackendInput): VolumeCalls {
  return {
    volumeSizes: (id, names) => input.volumes.sizes(nodeOf(input, id), names),
    volumeSnapshots: (volume, through) => input.backups.snapshots(volume.id, through),
    readVolume: (id, volume) => input.volumes.read(nodeOf(input, id), volume),
    receiveVolume: (id, volume, archive) => input.volumes.receive(nodeOf(input, id), volume, archive),
    checkMove: (transfer) => input.transfers.checkMove(transfer),
    discardVolume: (id, volume) => input.volumes.discard(nodeOf(input, id), volume),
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
    throw new DavitError("unavailable", `cannot reach task ${id}: it has no node yet: ${task.waiting ?? "it waits"}`, {
      wayOut: "see what it waits for: davit service ps",
    });
  }
  return { task, node: nodeOf(input, task.nodeId) };
}

async function taskLogs(
  input: BackendInput,
  id: TaskId,
  options: TaskLogOptions,
  onLine: (line: TaskLogLine) => void,
  signal: AbortSignal,
): Promise<void> {
  const { node } = placedTask(input, id);
  await input.calls.logs(node, id, logQuery(options), onLine, signal);
}

function logQuery({ follow, tail, since }: TaskLogOptions): LogQuery {
  return {
    follow: follow ? "1" : "0",
    ...(tail === undefined ? {} : { tail: String(tail) }),
    ...(since === undefined ? {} : { since }),
  };
}

function execQuery({ argv, tty, cols, rows, user, workingDir }: TaskExecOptions): ExecQuery {
  return {
    argv: JSON.stringify(argv),
    tty: tty ? "1" : "0",
    ...(cols === undefined ? {} : { cols: String(cols) }),
    ...(rows === undefined ? {} : { rows: String(rows) }),
    ...(user === undefined ? {} : { user }),
    ...(workingDir === undefined ? {} : { workdir: workingDir }),
  };
}

/** Removing a node times out if none of its tasks stops for this long. */
const EMPTY_TIMEOUT_MS = 120_000;
const EMPTY_LOOK_MS = 100;

/**
 * Drains the node and cleans its host before deleting the node record, so that the command can be repeated after a
 * failure. With --force it does not wait for the drain, and deletes the record even if the host cannot be cleaned. The
 * host is then cleaned when it is reachable again.
 */
async function remove(
  input: BackendInput,
  context: () => CommandContext,
  id: NodeId,
  options: { readonly force: boolean; readonly volumes: boolean },
  report: (progress: JoinProgress) => void,
): Promise<void> {
  const { queue, clock } = input;
  const node = nodeOf(input, id);
  // Dry run: reject an impossible removal before the host is changed.
  removeNode(id)(queue.state, context());
  let removal: Removal = { isCleaned: false, deleted: new Set() };
  await queue.commit((state) => updateNode({ ref: id, patch: { availability: "drain" } })(state, context()));
  try {
    if (!options.force) await untilEmpty(input, node, report);
    const mode = options.volumes ? "with-volumes" : "keep-volumes";
    const deleted = await removeHost({ shell: await input.shell(node), mode, nowMs: () => clock.bootMs(), report });
    removal = { isCleaned: true, deleted: new Set(deleted) };
  } catch (error) {
    if (!options.force) throw error;
    const message = `${node.name} was not cleaned; davit tries again when the host answers: ${reasonOf(error)}`;
    report({ step: "remove", state: "skipped", message, elapsedMs: 0 });
  }
  const { result } = await queue.commit((state) => removeNode(id, removal)(state, context()));
  const message = describeStaying(queue.state, result.staying);
  if (message !== "") report({ step: "volumes", state: "done", message, elapsedMs: 0 });
}

/** Describes the volumes whose data remains on a removed host, and the services that wait for that data. */
function describeStaying(state: State, staying: readonly Volume[]): string {
  if (staying.length === 0) return "";
  const places = staying.map((volume) => {
    const users = [...state.service.values()].filter((service) => mounts(state, service, volume));
    if (users.length === 0) return volume.name;
    const names = users.map(({ name }) => name).join(", ");
    return `${volume.name} (${names} ${users.length === 1 ? "waits" : "wait"} for it)`;
  });
  return [
    `the host keeps the data of ${places.join(", ")}`,
    "to use this data again, add the host again (davit node add). To start with empty volumes: davit volume forget VOLUME",
  ].join("; ");
}

async function untilEmpty(
  { queue, clock }: BackendInput,
  node: Node,
  report: (progress: JoinProgress) => void,
): Promise<void> {
  const startedMs = clock.bootMs();
  let fewest = Number.POSITIVE_INFINITY;
  let leftLastMs = startedMs;
  report({ step: "drain", state: "started", message: "move its tasks to other nodes", elapsedMs: 0 });
  for (;;) {
    const left = [...queue.state.task.values()].filter((task) => task.nodeId === node.id && !isOver(queue.state, task));
    const elapsedMs = clock.bootMs() - startedMs;
    if (left.length === 0) return report({ step: "drain", state: "done", message: "no task is left on it", elapsedMs });
    if (left.length < fewest) {
      fewest = left.length;
      leftLastMs = clock.bootMs();
    }
    if (clock.bootMs() - leftLastMs > EMPTY_TIMEOUT_MS) {
      throw new DavitError(
        "timeout",
        `cannot remove ${node.name}: ${left.length} of its tasks are still there, and none has stopped for ${EMPTY_TIMEOUT_MS / 1_000} s`,
        {
          wayOut: `see them with davit ps --node ${node.name}, or use --force to remove the node anyway`,
        },
      );
    }
    await clock.sleep(EMPTY_LOOK_MS);
  }
}
