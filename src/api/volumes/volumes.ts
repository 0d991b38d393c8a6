// Handles the API endpoints for volumes and networks.

import { ifUnchanged } from "../../core/commands/if-match.ts";
import { promoteVolumeReplica } from "../../core/commands/volumes/promote-volume-replica.ts";
import { findByNameOrId } from "../../core/commands/resolve.ts";
import { volumesWithData } from "../../core/facts/per-replica-volumes.ts";
import { forgetData, removeStaleData, removeVolume } from "../../core/commands/volumes/volumes.ts";
import { nodeName } from "../../core/commands/volumes/volume-deletions.ts";
import { primaryNodeOf, volumeReplicaOf } from "../../core/facts/volume-replicas.ts";
import { DavitError } from "../../core/model/errors.ts";
import type { Volume } from "../../core/model/records.ts";
import type { State } from "../../core/model/world.ts";
import type * as contract from "../../contract/volumes.ts";
import { type Handlers, mutate, requireStackAccess } from "../bind.ts";
import type { ApiDependencies } from "../dependencies.ts";
import { volumeDataHandlers } from "./volume-data.ts";
import { networkView, volumeDeletionViews, volumeSizes, volumeView } from "./volume-views.ts";

const byName = (a: { readonly name: string }, b: { readonly name: string }): number => (a.name < b.name ? -1 : 1);

/** Returns all volumes, sorted by name. */
export function volumeViews(state: State): readonly contract.VolumeView[] {
  return volumesWithData(state)
    .map((volume) => volumeView(state, volume))
    .sort(byName);
}

export function volumeHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;

  return {
    "GET /v1/volumes": () => volumeViews(backend.world().state),
    "GET /v1/volumes/{ref}": ({ params }) => {
      const { state } = backend.world();
      return volumeView(state, findByNameOrId("volume", state.volume.values(), params.ref));
    },
    "DELETE /v1/volumes/{ref}": async ({ params, query, actor, ifMatch }) => {
      const { id, name, stack } = findByNameOrId("volume", backend.world().state.volume.values(), params.ref);
      requireStackAccess(deps, actor, "volume.remove", stack);
      const remove = removeVolume(id, query.data);
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), remove);
      await mutate(deps, actor, "volume.remove", command);
      return undefined;
    },
    "DELETE /v1/volumes/{ref}/old-copies": async ({ params, actor, ifMatch }) => {
      const { id, name, stack } = findByNameOrId("volume", backend.world().state.volume.values(), params.ref);
      requireStackAccess(deps, actor, "volume.remove_old_copies", stack);
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), removeStaleData(id));
      await mutate(deps, actor, "volume.remove_old_copies", command);
      return undefined;
    },
    "GET /v1/volume-sizes": ({ query }) => {
      const { volume } = backend.world().state;
      return volumeSizes(
        deps,
        query.volume === undefined ? [...volume.values()] : [findByNameOrId("volume", volume.values(), query.volume)],
      );
    },
    "POST /v1/volumes/{ref}/forget": async ({ params, body, actor, ifMatch }) => {
      const { state: currentState, presence } = backend.world();
      const { id, name, stack } = findByNameOrId("volume", currentState.volume.values(), params.ref);
      requireStackAccess(deps, actor, "volume.forget", stack);
      const forget = forgetData({ ref: id, node: body.node, isConnected: (node) => presence.get(node) === "ready" });
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), forget);
      const { result } = await mutate(deps, actor, "volume.forget", command);
      return volumeView(backend.world().state, result);
    },
    "POST /v1/volumes/{ref}/promote": async ({ params, actor, ifMatch }) => {
      const { id, name, stack } = findByNameOrId("volume", backend.world().state.volume.values(), params.ref);
      requireStackAccess(deps, actor, "volume.promote", stack);
      await checkReplicaExists(deps, { id, name });
      const promote = promoteVolumeReplica(id, (state) => ({ ...backend.world(), state }));
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), promote);
      const { result } = await mutate(deps, actor, "volume.promote", command);
      return volumeView(backend.world().state, result);
    },
    ...volumeDataHandlers(deps),
    "GET /v1/volume-deletions": () => volumeDeletionViews(backend.world()),
    "GET /v1/networks": () => [...backend.world().state.network.values()].map(networkView).sort(byName),
  };
}

/**
 * Throws `conflict` if the node of a volume replica (the standby copy) no longer has its data. This can happen because
 * no container mounts a replica, so `docker volume prune` deletes it. The promote command checks everything else.
 * `atMs` is the time of the replica's snapshot; `arrivedAtMs` is set while a newer snapshot is replacing it.
 */
async function checkReplicaExists(
  { backend }: ApiDependencies,
  { id, name }: Pick<Volume, "id" | "name">,
): Promise<void> {
  const { state, presence } = backend.world();
  const replica = volumeReplicaOf(state, id);
  if (replica?.atMs === undefined || replica.arrivedAtMs !== undefined || presence.get(replica.nodeId) !== "ready")
    return;
  const primaryNodeId = primaryNodeOf(state, replica);
  if (primaryNodeId !== undefined && presence.get(primaryNodeId) === "ready") return;
  const names = replica.volumeIds.flatMap((volumeId) => state.volume.get(volumeId)?.name ?? []);
  const missing = await backend.missingVolumes(replica.nodeId, names);
  // Replicas made by davit 0.2.0 omit empty volumes, so some of their volumes may be missing.
  if (missing.length === 0 || (replica.hasEmptyVolumes !== true && missing.length < names.length)) return;
  const reason = `${nodeName(state, replica.nodeId)} no longer has ${missing.join(", ")}`;
  throw new DavitError("conflict", `cannot promote the copy of ${name}: ${reason}`, {
    hint: `wait for the node with the data, or restore a backup: davit volume restore ${name} --node NODE`,
  });
}
