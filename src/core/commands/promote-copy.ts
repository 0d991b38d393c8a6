// Promotes a volume replica when the node with the primary data is lost, so that services start from the replica. This
// happens on request, or automatically if the replica is recent enough. The data on the lost node remains as stale data
// and is never reused automatically. Pure.

import { isLost } from "../facts/nodes.ts";
import { spanOf } from "../facts/rollouts.ts";
import { copyOf, homeOf, lackMs } from "../facts/volume-copies.ts";
import { DavitError } from "../model/errors.ts";
import type { Volume } from "../model/records.ts";
import type { VolumeCopy } from "../model/volume-copy.ts";
import type { State, World } from "../model/world.ts";
import { whyNotThere } from "../place/volume-move.ts";
import { type Command, type CommandOutcome, unchanged } from "./command.ts";
import { Draft } from "./draft.ts";
import { putPin } from "./node-data.ts";
import { resolveWithData } from "./replica-volumes.ts";
import { nodeName } from "./volume-deletions.ts";
import { stopElsewhere } from "./volumes.ts";

/** A host that is only rebooting returns within this time, with all of its data. */
const PATIENCE_MS = 300_000;

/**
 * Promotes the replica on request. Throws `conflict` if there is no complete replica or the primary node is connected,
 * and `unavailable` if the replica cannot be used now.
 */
export function promoteCopy(ref: string, worldOf: (state: State) => World): Command<Volume> {
  return (state, { nowMs }) => {
    const volume = resolveWithData(state, ref, "promote the copy of");
    const what = `cannot promote the copy of ${volume.name}`;
    const copy = copyOf(state, volume.id);
    if (copy?.atMs === undefined)
      throw new DavitError("conflict", `${what}: there is no complete copy`, {
        wayOut: `wait for its node, or restore a backup: davit volume restore ${volume.name} --node NODE. davit volume forget ${volume.name} starts its services with an empty volume`,
      });
    const world = worldOf(state);
    const home = homeOf(state, copy);
    if (home !== undefined && world.presence.get(home) === "ready")
      throw new DavitError("conflict", `${what}: ${nodeName(state, home)} answers, and has newer data`, {
        wayOut: `to use the other node: davit volume move ${volume.name} ${nodeName(state, copy.nodeId)}`,
      });
    const why = whyNotNow(world, copy, nowMs);
    if (why !== undefined) throw new DavitError("unavailable", `${what}: ${why}`, { wayOut: "see davit node ls" });
    return { ...promoted(state, copy, nowMs), result: volume };
  };
}

function whyNotNow(world: World, { nodeId, volumeIds, arrivedAtMs }: VolumeCopy, nowMs: number): string | undefined {
  const name = nodeName(world.state, nodeId);
  if (world.presence.get(nodeId) !== "ready") return `${name} does not answer`;
  if (arrivedAtMs !== undefined) return `a newer copy takes its place on ${name}: try again in a moment`;
  return whyNotThere(world, nowMs, volumeIds, nodeId);
}

/**
 * Promotes the replica if automatic promotion is enabled, the primary node has been lost for long enough, and the
 * replica's lag is within the limit.
 */
export function promoteByItself(
  id: VolumeCopy["id"],
  worldOf: (state: State) => World,
  nowMs: number,
): (state: State) => CommandOutcome<void> {
  return (state) => {
    const copy = state.volumeCopy.get(id);
    return copy !== undefined && isToPromote(worldOf(state), copy, nowMs)
      ? promoted(state, copy, nowMs)
      : unchanged(undefined);
  };
}

export function isToPromote(world: World, copy: VolumeCopy, nowMs: number): boolean {
  const { state, failoverSuspended } = world;
  const limits = copy.volumeIds.flatMap((id) => state.volume.get(id)?.copy?.promoteMs ?? []);
  const home = homeOf(state, copy);
  const node = state.node.get(home ?? "");
  const missingMs = lackMs(state, copy, nowMs);
  if (limits.length === 0 || node === undefined || missingMs === undefined || failoverSuspended) return false;
  if (!isLost(world, node.id) || missingMs > Math.min(...limits)) return false;
  const isGivenUp = node.confirmedDeadAtMs !== undefined || world.silentMs(node.id) >= PATIENCE_MS;
  return isGivenUp && whyNotNow(world, copy, nowMs) === undefined;
}

function promoted(state: State, copy: VolumeCopy, nowMs: number): CommandOutcome<void> {
  const { id, volumeIds, nodeId } = copy;
  const draft = new Draft();
  draft.change({ op: "delete", kind: "volumeCopy", id });
  const age = spanOf(Math.round((lackMs(state, copy, nowMs) ?? 0) / 1_000) * 1_000);
  for (const volumeId of volumeIds) {
    const volume = state.volume.get(volumeId);
    const pin = state.volumePin.get(volumeId);
    if (volume === undefined || pin === undefined) continue;
    const old = new Set([...(pin.old ?? []), ...pin.nodeIds]);
    old.delete(nodeId);
    draft.change(putPin({ id: volumeId, nodeIds: [nodeId], madeOn: [nodeId], old: [...old], isRenewed: true }));
    stopElsewhere(state, draft, volume, nodeId, nowMs);
    const { name } = volume;
    const lost = pin.nodeIds.map((one) => nodeName(state, one)).join(", ");
    const message = `volume ${name} continues from its copy on ${nodeName(state, nodeId)}: what was written in the last ${age} is only on ${lost}`;
    draft.event({ type: "volume.promoted", subject: { kind: "volume", id: volumeId, name }, message });
  }
  return draft.finish(undefined);
}
