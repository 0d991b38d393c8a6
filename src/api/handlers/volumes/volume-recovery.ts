// Handles the API endpoints that choose which data a volume's services use. `promote` switches to the standby copy.
// `use` switches to the outdated copy on a node. `forget` lets the services continue without the data.

import type * as contract from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import type { IfMatch } from "#core/commands/base/change-set.ts";
import { withDangers } from "#core/commands/base/command.ts";
import { ifUnchanged } from "#core/commands/base/if-match.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { cancelWaitingDeletions, waitingDeletionsOf } from "#core/commands/volumes/delayed-deletions.ts";
import { planEmptyStart } from "#core/commands/volumes/empty-start.ts";
import { promoteVolumeReplica } from "#core/commands/volumes/promote-volume-replica.ts";
import { unmetConstraintDangers } from "#core/commands/volumes/switch-dangers.ts";
import { nodeWithStaleData, useVolumeData } from "#core/commands/volumes/use-volume-data.ts";
import { importVolume, resolveImportTarget } from "#core/commands/volumes/volume-transfers.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { nodeName } from "#core/facts/nodes/nodes.ts";
import { primaryNodeOf, volumeReplicaOf } from "#core/facts/volumes/volume-replicas.ts";
import { transferOf } from "#core/facts/volumes/volume-transfers.ts";
import type { Volume } from "#core/model/records.ts";
import type { State, World } from "#core/model/world.ts";
import { lostReplicaVolumes } from "#core/volume-history/reconcile-inventories.ts";
import { volumesToSwitch } from "#core/volumes/volume-groups.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import { planOf } from "../../server/dangers.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { switchesWithField, volumeView } from "../../views/volumes/volume-views.ts";
import { withWritersChecked } from "./existing-data.ts";

export function recoveryHandlers(deps: ApiDependencies) {
  const { backend } = deps;
  const worldOf = (state: State): World => ({ ...backend.world(), state });
  const find = (ref: string): Volume => findByNameOrId("volume", backend.world().state.volume.values(), ref);

  return {
    "POST /v1/volumes/{ref}/forget": async ({ params, body: { node }, actor, ifMatch }) => {
      const { state: current, presence } = backend.world();
      const volume = find(params.ref);
      const { id, name, stack } = volume;
      requireStackAccess(deps, actor, "volume.forget", stack);
      const targetNode = node === undefined ? undefined : findByNameOrId("node", current.node.values(), node);
      const relatedVolumes = targetNode === undefined ? [] : volumesToSwitch(current, volume, targetNode.id);
      const forget = abandonVolumeData({
        ref: id,
        node,
        relatedVolumes,
        isConnected: (other) => presence.get(other) === "ready",
      });
      const checked = withDangers(forget, (state) =>
        targetNode ? unmetConstraintDangers(state, volume, targetNode) : [],
      );
      const volumes = [...new Set([name, ...relatedVolumes.map((related) => related.name)])];
      const guarded = targetNode
        ? await withWritersChecked(deps, actor, { node: targetNode, volumes }, checked)
        : checked;
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), guarded);
      const { result } = await mutate(deps, actor, "volume.forget", command);
      if (node === undefined) await replaceStaleDataWithEmpty(deps, actor, result);
      return volumeView(backend.world().state, result);
    },
    "POST /v1/volumes/{ref}/use": useHandler(deps, find),
    "POST /v1/volumes/{ref}/promote": async ({ params, query, actor, ifMatch }) => {
      const volume = find(params.ref);
      const { id, name, stack } = volume;
      requireStackAccess(deps, actor, "volume.promote", stack);
      const isPrimaryGone = await checkIfPrimaryDataIsGone(deps, volume);
      const promote = promoteVolumeReplica(id, worldOf, isPrimaryGone);
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), promote);
      if (query.dryRun === true) {
        const { dangers } = planOf(backend, command);
        return { ...volumeView(backend.world().state, volume), ...(dangers && { dangers }) };
      }
      const { result } = await mutate(deps, actor, "volume.promote", command);
      return volumeView(backend.world().state, result);
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

function useHandler(
  deps: ApiDependencies,
  find: (ref: string) => Volume,
): Handlers<typeof contract>["POST /v1/volumes/{ref}/use"] {
  const { backend } = deps;
  return async ({ params, query: { dryRun = false }, body: { node, otherVolumes }, actor, ifMatch }) => {
    const { id, name, stack, originalName } = find(params.ref);
    requireStackAccess(deps, actor, "volume.use", stack);
    if (originalName !== undefined) requireStackAccess(deps, actor, "volume.use", find(originalName).stack);
    if (node !== undefined && !dryRun) await keepDataOnDownNode(deps, { actor, ifMatch }, find(id), node);
    const names = [...backend.world().state.volume.values()].map((volume) => volume.name);
    const target = nodeWithStaleData(backend.world(), { ref: id, node });
    const { id: nodeId } = target;
    const missing = await backend.missingVolumes(nodeId, names);
    const use = useVolumeData({
      ref: id,
      node,
      otherVolumes,
      worldOf: (state) => ({ ...backend.world(), state }),
      volumeNamesOnNode: new Set(names).difference(new Set(missing)),
    });
    const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), use);
    // The command's own refusals come first, because they name the service instead of its container.
    backend.dryRun(command);
    await backend.checkOldData(nodeId, originalName ?? name, originalName && name);
    if (dryRun) {
      const { state } = backend.world();
      const { switchesWith: _onAllNodes, ...view } = volumeView(state, find(backend.dryRun(command).id));
      return { ...view, ...switchesWithField(state, find(id), [nodeId]) };
    }
    const volumes = volumesToSwitch(backend.world().state, find(id), nodeId).map((volume) => volume.name);
    const guarded = await withWritersChecked(deps, actor, { node: target, volumes }, command);
    const { result } = await mutate(deps, actor, "volume.use", guarded);
    return volumeView(backend.world().state, result);
  };
}

/**
 * Cancels the deletion of old data that the user wants to use, if its node is down. Otherwise the data would be gone
 * before the command can be repeated. Then throws `unavailable`, because the data cannot be used yet.
 */
async function keepDataOnDownNode(
  deps: ApiDependencies,
  { actor, ifMatch }: { readonly actor: Actor; readonly ifMatch: IfMatch | undefined },
  volume: Volume,
  nodeRef: string,
): Promise<void> {
  const { backend } = deps;
  const node = findByNameOrId("node", backend.world().state.node.values(), nodeRef);
  if (waitingDeletionsOf(backend.world(), volume, node.id).length === 0) return;
  const cancel = (state: State) => cancelWaitingDeletions({ ...backend.world(), state }, volume, node.id);
  const command = ifUnchanged(`volume ${volume.name}`, ifMatch, (state) => state.volume.get(volume.id), cancel);
  const { result: isCancelled } = await mutate(deps, actor, "volume.use", command);
  if (isCancelled)
    throw new DavitError(
      "unavailable",
      `the deletion of the old data of ${volume.name} on ${node.name} is cancelled, but that data cannot be used yet: ${node.name} does not answer`,
      {
        hint: "the current data stays in use. When the node is back, `davit volume ls` lists its old data",
      },
    );
}

/**
 * Imports an empty archive if every node that could run the volume's services has stale (outdated) data of it, because
 * no task starts on such a node. The stale data is kept separately.
 */
async function replaceStaleDataWithEmpty(deps: ApiDependencies, actor: Actor, volume: Volume): Promise<void> {
  const { backend } = deps;
  const { nodeId, volumesWithOldCopy = [] } = planEmptyStart(backend.world(), backend.nowMs(), volume) ?? {};
  for (const volumeToEmpty of volumesWithOldCopy) {
    if (transferOf(backend.world().state, volumeToEmpty.id) !== undefined) continue;
    requireStackAccess(deps, actor, "volume.forget", volumeToEmpty.stack);
    const input = { ref: volumeToEmpty.id, node: nodeId, worldOf: (state: State) => ({ ...backend.world(), state }) };
    const { node } = resolveImportTarget(backend.world().state, input);
    await backend.receiveVolume(node.id, volumeToEmpty, emptyArchive());
    await mutate(deps, actor, "volume.forget", importVolume(input, { replacesWithEmptyVolume: true }));
  }
}

/** Two blocks of zeros end a tar archive. */
async function* emptyArchive(): AsyncGenerator<Uint8Array> {
  yield new Uint8Array(2 * 512);
}

/**
 * Checks that the volume still exists on its primary node and on the node with its replica (standby copy). It asks the
 * nodes directly, because someone may have run `docker volume prune` since they last reported their volumes. Returns
 * true if the primary node answers but no longer has the volume. Throws `conflict` if the replica is needed and its
 * node no longer has it. Returns false without asking if the replica is incomplete, is in the middle of a sync, or is
 * on a node that does not answer.
 */
async function checkIfPrimaryDataIsGone({ backend }: ApiDependencies, { id, name }: Volume): Promise<boolean> {
  const { state, presence } = backend.world();
  const replica = volumeReplicaOf(state, id);
  if (
    replica?.snapshotAtMs === undefined ||
    replica.stagedAtMs !== undefined ||
    presence.get(replica.nodeId) !== "ready"
  )
    return false;
  const primaryNodeId = primaryNodeOf(state, replica);
  const isPrimaryReady = primaryNodeId !== undefined && presence.get(primaryNodeId) === "ready";
  if (isPrimaryReady && (await backend.missingVolumes(primaryNodeId, [name])).length === 0) return false;
  const names = replica.volumeIds.flatMap((volumeId) => state.volume.get(volumeId)?.name ?? []);
  const missing = await backend.missingVolumes(replica.nodeId, names);
  const lost = lostReplicaVolumes(state, replica, (volume) => missing.includes(volume));
  if (lost.length === 0) return isPrimaryReady;
  const reason = `${nodeName(state, replica.nodeId)} no longer has ${lost.join(", ")}`;
  throw new DavitError("conflict", `cannot promote the copy of ${name}: ${reason}`, {
    hint: `wait for the node with the data, or restore a backup: \`davit volume restore ${name} --node NODE\``,
  });
}
