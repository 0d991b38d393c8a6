// Defines the commands that transfer volume data to a node: moves from another node, and imports from a user. A
// transfer is a stored record, so it survives a coordinator restart. `VolumeTransferController` copies the data. Pure.

import { copyOf } from "../facts/volume-copies.ts";
import { isOfSameReplica } from "../facts/replica-volumes.ts";
import { isInUse, transferOf, whyNotCopied } from "../facts/volume-transfers.ts";
import { DavitError } from "../model/errors.ts";
import type { NodeId, VolumeId } from "../model/ids.ts";
import type { Change, EventDraft, Node, Volume } from "../model/records.ts";
import type { VolumePin } from "../model/volume-pin.ts";
import type { VolumeTransfer } from "../model/volume-transfer.ts";
import type { State, World } from "../model/world.ts";
import { bestNodeFor, whyNotThere } from "../place/volume-move.ts";
import { type Command, type CommandOutcome, unchanged } from "./command.ts";
import { recordReplacedData, replacedDataName } from "./replaced-data.ts";
import { mounts } from "./volume-users.ts";
import { Draft } from "./draft.ts";
import { putPin } from "./node-data.ts";
import { resolveWithData } from "./replica-volumes.ts";
import { resolveRef } from "./resolve.ts";
import { FIRST_PROTOCOL_WITH_COMMANDS } from "./volume-deletions.ts";

type WorldOf = (state: State) => World;

/** Without `node`, the best node is chosen. */
export type MoveInput = { readonly ref: string; readonly node?: string | undefined; readonly worldOf: WorldOf };

/**
 * Starts moving a volume, together with the other volumes that its services mount. Naming the node that currently has
 * the data cancels an unfinished move. Throws `conflict` if the volume cannot move, and `unavailable` if a node is
 * disconnected.
 */
export function moveVolume({ ref, node, worldOf }: MoveInput): Command<Volume> {
  return (state, { nowMs, newId }) => {
    const volume = resolveWithData(state, ref, "move volume");
    const before = transferOf(state, volume.id);
    if (node === undefined && before?.from !== undefined) return unchanged(volume);
    const what = `cannot move volume ${volume.name}${node === undefined ? "" : ` to ${node}`}`;
    const from = placeOf(state, volume, what);
    const world = worldOf(state);
    const volumes = together(state, volume, from.id);
    const to =
      node === undefined ? bestNode(world, nowMs, volumes, from, what) : resolveRef("node", state.node.values(), node);
    if (before !== undefined && from.id === to.id && before.from !== undefined)
      return endTransfer(before.id, `stays on ${from.name}, as you asked`, volume)(state);
    if (before?.to === to.id || (before === undefined && from.id === to.id)) return unchanged(volume);
    if (before !== undefined)
      throw new DavitError("conflict", `${what}: other data of it is on its way`, {
        wayOut: `see davit volume ls; davit volume move ${volume.name} ${from.name} ends a move`,
      });
    for (const one of volumes) checkCopied(one, one === volume ? what : `${what}: ${one.name} must move with it`);
    for (const one of [from, to]) checkNode(world, one, what);
    const volumeIds = volumes.map(({ id }) => id);
    const why = whyNotThere(world, nowMs, volumeIds, to.id);
    if (why !== undefined)
      throw new DavitError("conflict", `${what}: ${why}`, {
        wayOut: "davit service explain SERVICE shows what its tasks need",
      });
    const record: VolumeTransfer = { id: newId(), volumeIds, from: from.id, to: to.id, startedAtMs: nowMs };
    const draft = new Draft();
    draft.change({ op: "put", kind: "volumeTransfer", record });
    const names = volumes.map(({ name }) => name).join(", ");
    draft.event(eventOf(volume, "volume.moving", `${names}: the data is copied from ${from.name} to ${to.name}`));
    return draft.finish(volume);
  };
}

function bestNode(world: World, nowMs: number, volumes: readonly Volume[], from: Node, what: string): Node {
  const volumeIds = volumes.map(({ id }) => id);
  const found = bestNodeFor(world, nowMs, volumeIds, from.id);
  const node = "nodeId" in found ? world.state.node.get(found.nodeId) : undefined;
  if (node !== undefined) return node;
  throw new DavitError("conflict", `${what}: no other node takes it: ${"reason" in found ? found.reason : ""}`, {
    wayOut: "davit service explain SERVICE shows what its tasks need",
  });
}

/** Returns the node that has the volume's data. Throws `conflict` unless there is exactly one. */
function placeOf(state: State, volume: Volume, what: string): Node {
  const { nodeIds = [] } = state.volumePin.get(volume.id) ?? {};
  const [id, ...others] = nodeIds;
  if (others.length > 0)
    throw new DavitError("conflict", `${what}: it has separate data on each of ${nodeIds.length} nodes`, {
      wayOut: "the volumes of a global service stay on their nodes",
    });
  const node = id === undefined ? undefined : state.node.get(id);
  if (node !== undefined) return node;
  throw new DavitError("conflict", `${what}: no node has data of it yet`, {
    wayOut: "start a service that uses it. To bring data in before, name a node with --node",
  });
}

/** Returns the volume and all volumes that must move with it because a service mounts both, sorted by name. */
export function together(state: State, volume: Volume, from: NodeId): readonly Volume[] {
  const found = new Set([volume]);
  const others = [...state.volume.values()].filter(({ id }) => state.volumePin.get(id)?.nodeIds.includes(from));
  const services = [...state.service.values()];
  // The loop also visits the volumes that it adds to the set.
  for (const one of found)
    for (const service of services.filter((user) => mounts(state, user, one)))
      for (const other of others) if (mounts(state, service, other) && isOfSameReplica(one, other)) found.add(other);
  return [...found].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function checkCopied(volume: Volume, what: string): void {
  const why = whyNotCopied(volume);
  if (why === undefined) return;
  throw new DavitError("conflict", `${what}: davit cannot copy the data of ${volume.name}: ${why}`, {
    wayOut: "copy the data yourself",
  });
}

function checkNode({ state, presence }: World, { id, name }: Node, what: string): void {
  if (presence.get(id) !== "ready")
    throw new DavitError("unavailable", `${what}: ${name} does not answer`, { wayOut: "see davit node ls" });
  if ((state.nodeStatus.get(id)?.protocol ?? 1) >= FIRST_PROTOCOL_WITH_COMMANDS) return;
  throw new DavitError("not_supported", `${what}: the agent of ${name} is too old to copy data`, {
    wayOut: "run davit upgrade, then try again",
  });
}

export type ImportInput = { readonly ref: string; readonly node?: string | undefined; readonly worldOf: WorldOf };
export type ImportPlace = {
  readonly volume: Volume;
  readonly node: Node;
  /** True if the node already has data of the volume, which the import replaces. */
  readonly replaces: boolean;
};

/**
 * Resolves a volume and the node to read its data from. Throws `conflict` if that is ambiguous or impossible, and
 * `unavailable` if the node is disconnected.
 */
export function dataPlace(
  state: State,
  { ref, node: nodeRef, worldOf }: ImportInput,
  verb = "export",
): Omit<ImportPlace, "replaces"> {
  const volume = resolveWithData(state, ref, verb);
  const what = `cannot ${verb} ${volume.name}`;
  checkCopied(volume, what);
  const node = nodeRef === undefined ? placeOf(state, volume, what) : resolveRef("node", state.node.values(), nodeRef);
  checkNode(worldOf(state), node, what);
  return { volume, node };
}

/** Resolves a volume and the node that receives its imported data. Throws like `moveVolume`. */
export function importPlace(state: State, { ref, node: nodeRef, worldOf }: ImportInput, verb?: "restore"): ImportPlace {
  const volume = resolveWithData(state, ref, verb ?? "import into");
  const what = verb === undefined ? `cannot import ${volume.name}` : `cannot ${verb} ${volume.name}`;
  checkCopied(volume, what);
  const node = nodeRef === undefined ? placeOf(state, volume, what) : resolveRef("node", state.node.values(), nodeRef);
  checkNode(worldOf(state), node, what);
  if (transferOf(state, volume.id) !== undefined)
    throw new DavitError("conflict", `${what}: other data of it is on its way`, { wayOut: "see davit volume ls" });
  const { nodeIds = [], madeOn = [], old = [] } = state.volumePin.get(volume.id) ?? {};
  const isGlobal = [...state.service.values()].some(
    (service) => mounts(state, service, volume) && service.mode.kind === "global",
  );
  if (nodeIds.length > 0 && !nodeIds.includes(node.id) && !isGlobal)
    throw new DavitError("conflict", `${what}: its data is on ${placeOf(state, volume, what).name}`, {
      wayOut: `import it there, then run davit volume move ${volume.name} ${node.name}`,
    });
  return { volume, node, replaces: [...nodeIds, ...madeOn, ...old].includes(node.id) };
}

/** Records that the upload is complete. The volume's services then stop until the data is in place. */
export function importVolume(input: ImportInput): Command<Volume> {
  return (state, { nowMs, newId }) => {
    const { volume, node } = importPlace(state, input);
    const draft = new Draft();
    const record: VolumeTransfer = {
      id: newId(),
      volumeIds: [volume.id],
      to: node.id,
      startedAtMs: nowMs,
      isHeld: true,
    };
    draft.change({ op: "put", kind: "volumeTransfer", record });
    draft.event(eventOf(volume, "volume.importing", `new data of volume ${volume.name} has arrived on ${node.name}`));
    return draft.finish(volume);
  };
}

/** The next action for a transfer. */
export type TransferStage =
  | { readonly kind: "copy" | "place" | "wait" }
  /** The transfer can no longer complete. */
  | { readonly kind: "end"; readonly why: string }
  /** The stopped services must restart on their old node. */
  | { readonly kind: "release"; readonly why: string };

export function stageOf({ state, presence }: World, transfer: VolumeTransfer): TransferStage {
  const { volumeIds, from, to, isHeld } = transfer;
  const isPlaced = (id: VolumeId): boolean =>
    from === undefined || state.volumePin.get(id)?.nodeIds.includes(from) === true;
  if (volumeIds.some((id) => !state.volume.has(id))) return { kind: "end", why: "ended: the volume was removed" };
  if (!state.node.has(to)) return { kind: "end", why: "ended: the node was removed" };
  if (!volumeIds.every(isPlaced)) return { kind: "end", why: "ended: the data was given up" };
  const away = [to, ...(from === undefined ? [] : [from])].find((id) => presence.get(id) !== "ready");
  if (away !== undefined)
    return isHeld === true && from !== undefined
      ? { kind: "release", why: `${state.node.get(away)?.name ?? "a node"} does not answer` }
      : { kind: "wait" };
  if (isHeld !== true) return { kind: "copy" };
  return { kind: isInUse(state, transfer) ? "wait" : "place" };
}

type Update = (state: State) => CommandOutcome<void>;

/**
 * Stops the volumes' services for the final pass, once most of the data is copied. Throws `conflict` if they could not
 * start on the new node.
 */
export function holdTransfer(id: VolumeTransfer["id"], worldOf: WorldOf, nowMs: number): Update {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined || transfer.isHeld === true) return unchanged(undefined);
    const why = whyNotThere(worldOf(state), nowMs, transfer.volumeIds, transfer.to);
    if (why !== undefined) throw new DavitError("conflict", why);
    const { failure: _failure, ...rest } = transfer;
    return changed({ ...rest, isHeld: true });
  };
}

/** Each of these failures interrupts the services, so a transfer is abandoned after this many. */
const MAX_FAILED_STOPS = 3;

/**
 * Records a failed attempt. After a failed move, the services restart on the old node. After a failed import, they wait
 * for the next attempt.
 */
export function transferFailed(id: VolumeTransfer["id"], failure: string): Update {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined) return unchanged(undefined);
    const { isHeld, ...rest } = transfer;
    if (isHeld !== true && transfer.failure === failure) return unchanged(undefined);
    const failedStops = (transfer.failedStops ?? 0) + (isHeld === true ? 1 : 0);
    if (failedStops >= MAX_FAILED_STOPS)
      return endTransfer(id, `given up after ${failedStops} failures: ${failure}`)(state);
    const staysHeld = isHeld === true && transfer.from === undefined;
    const draft = new Draft();
    const record = { ...rest, failure, ...(failedStops > 0 ? { failedStops } : {}), ...(staysHeld ? { isHeld } : {}) };
    draft.change({ op: "put", kind: "volumeTransfer", record });
    if (transfer.failure === undefined || isHeld === true)
      addEvents(draft, state, transfer, "volume.transfer_failed", `a try failed and will be repeated: ${failure}`);
    return draft.finish(undefined);
  };
}

function changed(record: VolumeTransfer): CommandOutcome<void> {
  const draft = new Draft();
  draft.change({ op: "put", kind: "volumeTransfer", record });
  return draft.finish(undefined);
}

/** The data is in place: services use it from now on. What a move leaves behind becomes an old copy. `keepsReplaced`: the node has kept the data that an import replaced. */
export function transferArrived(id: VolumeTransfer["id"], keepsReplaced = false): Update {
  return (state) => {
    const transfer = state.volumeTransfer.get(id);
    if (transfer === undefined) return unchanged(undefined);
    const { volumeIds, from, to } = transfer;
    const draft = new Draft();
    draft.change({ op: "delete", kind: "volumeTransfer", id });
    const copy = volumeIds.flatMap((one) => copyOf(state, one) ?? [])[0];
    // If the volume moved to its replica's node, the two swap roles, because the source node has identical data.
    if (copy?.nodeId === to && from !== undefined)
      draft.change({ op: "put", kind: "volumeCopy", record: { id: copy.id, volumeIds: copy.volumeIds, nodeId: from } });
    const [toName, fromName] = [to, from].map((node) => state.node.get(node ?? "")?.name ?? "a removed node");
    for (const volumeId of volumeIds) {
      const volume = state.volume.get(volumeId);
      if (volume === undefined) continue;
      const pin = state.volumePin.get(volumeId) ?? { id: volumeId, nodeIds: [] };
      draft.change(from === undefined ? withDataOn(pin, to) : movedPin(pin, from, to));
      if (keepsReplaced) recordReplacedData(draft, volume, transfer);
      const kept = keepsReplaced
        ? `; its previous data stays as volume ${replacedDataName(volume, transfer)} until davit volume prune`
        : "";
      draft.event(
        from === undefined
          ? eventOf(volume, "volume.imported", `volume ${volume.name} has its new data on ${toName}${kept}`)
          : eventOf(volume, "volume.moved", `volume ${volume.name} moved from ${fromName} to ${toName}`),
      );
    }
    return draft.finish(undefined);
  };
}

function withDataOn({ nodeIds, madeOn = [], old = [], ...pin }: VolumePin, to: NodeId): Change {
  return putPin({
    ...pin,
    nodeIds: [...new Set([...nodeIds, to])],
    madeOn: [...new Set([...madeOn, to])],
    old: old.filter((id) => id !== to),
  });
}

function movedPin({ id, old = [] }: VolumePin, from: NodeId, to: NodeId): Change {
  const copies = new Set([...old, from]);
  copies.delete(to);
  return putPin({ id, nodeIds: [to], madeOn: [to], old: [...copies], isRenewed: true });
}

/** Cancels a transfer. `reason` is a phrase like "stays on n1, as you asked". */
export function endTransfer<Result = void>(
  id: VolumeTransfer["id"],
  why: string,
  result?: Result,
): (state: State) => CommandOutcome<Result> {
  return (state) => {
    const draft = new Draft();
    const transfer = state.volumeTransfer.get(id);
    if (transfer !== undefined) {
      draft.change({ op: "delete", kind: "volumeTransfer", id });
      addEvents(draft, state, transfer, "volume.transfer_ended", why);
    }
    return draft.finish(result as Result);
  };
}

/** Adds one event for each volume of the transfer. */
function addEvents(draft: Draft, state: State, { volumeIds, from }: VolumeTransfer, type: string, text: string): void {
  const operation = from === undefined ? "import of" : "move of";
  for (const volume of volumeIds.flatMap((id) => state.volume.get(id) ?? []))
    draft.event(eventOf(volume, type, `${operation} volume ${volume.name}: ${text}`));
}

function eventOf({ id, name }: Volume, type: string, message: string): EventDraft {
  return { type, subject: { kind: "volume", id, name }, message };
}
