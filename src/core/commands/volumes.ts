// Defines the commands that remove a volume, delete its stale data, or abandon its data so that its services can start
// elsewhere. davit never deletes data on nodes unless a user requests it. Pure.

import { replicasOf } from "../facts/replica-volumes.ts";
import { isOver, taskName } from "../facts/tasks.ts";
import { oldCopiesOf } from "../facts/volume-copies.ts";
import { isSame } from "../model/canonical.ts";
import { DavitError } from "../model/errors.ts";
import type { NodeId } from "../model/ids.ts";
import type { Service, Task, Volume } from "../model/records.ts";
import { isPinnedVolume } from "../model/service-spec.ts";
import type { VolumePin } from "../model/volume-pin.ts";
import type { State } from "../model/world.ts";
import { changesOf } from "../plan/step.ts";
import { type Command, unchanged } from "./command.ts";
import { mounts } from "./volume-users.ts";
import { Draft } from "./draft.ts";
import { putPin } from "./node-data.ts";
import { resolveWithData } from "./replica-volumes.ts";
import { resolveRef } from "./resolve.ts";
import { doomCopies, doomData } from "./volume-deletions.ts";

/**
 * Removes a volume. Throws `in_use` while a service mounts it or a task still uses it. With `withData`, also deletes
 * its data unless it is external, and throws `not_supported` if a node's agent is too old for that.
 */
export function removeVolume(ref: string, withData = false): Command<Volume> {
  return (state, { nowMs }) => {
    const volume = resolveRef("volume", state.volume.values(), ref);
    const users = [...state.service.values()]
      .filter((service) => mounts(state, service, volume) && hasReplica(service, volume))
      .map((service) => service.name);
    if (users.length > 0) {
      throw new DavitError(
        "in_use",
        `cannot remove volume ${volume.name}: ${users.join(", ")} ${users.length === 1 ? "mounts" : "mount"} it`,
        { wayOut: "remove the services first" },
      );
    }
    const volumes = removedTogether(state, volume);
    const isHeld = [...state.task.values()].some(
      (task) => task.desired === "running" && volumes.some(({ name }) => task.volumes.includes(name)),
    );
    if (isHeld)
      throw new DavitError("in_use", `cannot remove volume ${volume.name}: a task that is stopping still has it`, {
        wayOut: "try again when it has stopped",
      });
    const draft = new Draft();
    for (const one of volumes) removeOne(state, draft, one, withData, nowMs);
    return draft.finish(volume);
  };
}

/** False for a per-replica volume whose replica no longer exists. */
function hasReplica({ mode }: Service, { replica }: Volume): boolean {
  return replica === undefined || mode.kind !== "replicated" || replica.slot <= mode.replicas;
}

/**
 * Returns the volumes to remove: the volume and its per-replica volumes. The last per-replica volume also removes its
 * template, if no service mounts that any more.
 */
function removedTogether(state: State, volume: Volume): readonly Volume[] {
  const declared = [...state.volume.values()].find(({ name }) => name === volume.replica?.of);
  const isLast =
    declared !== undefined &&
    replicasOf(state, declared).length === 1 &&
    ![...state.service.values()].some((service) => mounts(state, service, declared));
  return [volume, ...replicasOf(state, volume), ...(isLast ? [declared] : [])];
}

function removeOne(state: State, draft: Draft, volume: Volume, withData: boolean, nowMs: number): void {
  draft.remove("volume", volume);
  draft.change({ op: "delete", kind: "volumePin", id: volume.id });
  let then = "forgotten; its data stays on the node";
  if (withData && !volume.external) {
    const { changes, on, keptOn } = doomData(state, volume, nowMs);
    refuseOldAgents(`cannot remove volume ${volume.name}`, keptOn);
    for (const change of changes) draft.change(change);
    then = on.length === 0 ? "it had no data" : `its data on ${on.join(", ")} is deleted`;
  }
  draft.event({
    type: "volume.removed",
    subject: { kind: "volume", id: volume.id, name: volume.name },
    message: `volume ${volume.name} removed: ${then}`,
  });
}

/** Deletes a volume's stale data, which was abandoned or left behind by a move. The current data is kept. */
export function removeOldCopies(ref: string): Command<Volume> {
  return (state, { nowMs }) => {
    const volume = resolveRef("volume", state.volume.values(), ref);
    const pin = state.volumePin.get(volume.id);
    const unused = oldCopiesOf(state, volume);
    if (pin === undefined || unused.length === 0) return unchanged(volume);
    const { changes, on, keptOn } = doomCopies(state, volume, new Set(unused), nowMs);
    refuseOldAgents(`delete old copies of ${volume.name}`, keptOn);
    const draft = new Draft();
    // Keep the pin even if it lists no node: `isRenewed` records that terminated tasks prove nothing about new data.
    const { id, nodeIds } = pin;
    const old = (pin.old ?? []).filter((one) => !unused.includes(one));
    if (nodeIds.length + old.length > 0) draft.change(putPin({ ...pin, old }));
    else draft.change({ op: "put", kind: "volumePin", record: { id, nodeIds, isRenewed: true } });
    for (const change of changes) draft.change(change);
    draft.event({
      type: "volume.old_copies_removed",
      subject: { kind: "volume", id: volume.id, name: volume.name },
      message: `old copies of volume ${volume.name} on ${on.join(", ")} are deleted`,
    });
    return draft.finish(volume);
  };
}

function refuseOldAgents(what: string, nodes: readonly string[]): void {
  if (nodes.length === 0) return;
  const agents = nodes.length === 1 ? "the agent is" : "the agents are";
  throw new DavitError("not_supported", `${what}: ${agents} too old to delete data on ${nodes.join(", ")}`, {
    wayOut: "run davit upgrade, then try again",
  });
}

export type ForgetInput = {
  readonly ref: string;
  /**
   * The node on which to use the volume from now on, with its data there or empty. If absent, the volume starts empty
   * on any suitable node.
   */
  readonly node?: string | undefined;
  readonly isInContact: (id: NodeId) => boolean;
};

/**
 * Abandons a volume's data on its current node, so that its services start with an empty volume or with another node's
 * data. The stale data stays on its host and is reused only if a user names that node. Throws `in_use` while a task on
 * another connected node uses the volume.
 */
export function forgetData({ ref, node: nodeRef, isInContact }: ForgetInput): Command<Volume> {
  return (state, { nowMs }) => {
    const volume = resolveWithData(state, ref, "forget the data of");
    const what = `forget the data of ${volume.name}`;
    if (!isPinnedVolume(volume))
      throw new DavitError("conflict", `${what}: it is not on one node's disk, so every node can use it`, {
        wayOut: `see why its service waits: davit service explain SERVICE`,
      });
    const node = nodeRef === undefined ? undefined : resolveRef("node", state.node.values(), nodeRef);
    const pin = state.volumePin.get(volume.id) ?? { id: volume.id, nodeIds: [] };
    const next = withoutData(pin, volume.external, node?.id);
    if (isSame(putPin(pin), putPin(next))) return unchanged(volume);
    const user = userElsewhere(state, volume, node?.id, isInContact);
    if (user !== undefined) {
      const where = state.node.get(user.nodeId ?? "")?.name ?? "its node";
      throw new DavitError("in_use", `${what}: ${taskName(user, state)} uses it on ${where}`, {
        wayOut: `stop it first: davit service scale ${state.service.get(user.serviceId)?.name ?? "SERVICE"}=0, or davit node drain ${where}`,
      });
    }
    const draft = new Draft();
    draft.change(putPin(next));
    stopElsewhere(state, draft, volume, node?.id, nowMs);
    const then =
      node === undefined ? "its services start with an empty volume" : `it is used on ${node.name} from now on`;
    draft.event({
      type: "volume.forgotten",
      subject: { kind: "volume", id: volume.id, name: volume.name },
      message: `data of volume ${volume.name} given up: ${then}`,
    });
    return draft.finish(volume);
  };
}

/** Stops the volume's tasks on all other nodes. Otherwise a returning node would continue its task with stale data. */
export function stopElsewhere(
  state: State,
  draft: Draft,
  { name }: Volume,
  to: NodeId | undefined,
  nowMs: number,
): void {
  for (const { id: taskId, nodeId, desired, volumes } of state.task.values()) {
    if (nodeId === undefined || nodeId === to || desired !== "running" || !volumes.includes(name)) continue;
    const why = `the data of ${name} there was given up`;
    for (const change of changesOf({ kind: "stop", taskId, atMs: nowMs, why }, state)) draft.change(change);
  }
}

/** Pins the volume to `to`, or to no node. Nodes that still have data are recorded as having stale data. */
function withoutData({ id, nodeIds, madeOn = [], old = [] }: VolumePin, isExternal: boolean, to?: NodeId): VolumePin {
  const copies = new Set([...madeOn, ...old, ...(isExternal ? nodeIds : [])]);
  return {
    id,
    nodeIds: to === undefined ? [] : [to],
    old: [...copies].filter((copy) => copy !== to),
    isRenewed: true,
  };
}

/** Finds a task on another connected node that may still write to the data being abandoned. */
function userElsewhere(
  state: State,
  volume: Volume,
  to: NodeId | undefined,
  isInContact: (id: NodeId) => boolean,
): Task | undefined {
  return [...state.task.values()].find(
    (task) =>
      task.volumes.includes(volume.name) &&
      task.nodeId !== undefined &&
      task.nodeId !== to &&
      isInContact(task.nodeId) &&
      !isOver(state, task),
  );
}
