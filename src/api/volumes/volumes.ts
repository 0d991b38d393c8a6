// Handles the API endpoints for volumes.

import { ifUnchanged } from "../../core/commands/if-match.ts";
import { findByNameOrId } from "../../core/commands/resolve.ts";
import { nonTemplateVolumes } from "../../core/facts/per-replica-volumes.ts";
import { removeStaleData, removeVolume } from "../../core/commands/volumes/volumes.ts";
import { nodeName } from "../../core/commands/volumes/volume-deletions.ts";
import { runningTasksByVolume } from "../../core/commands/volumes/volume-users.ts";
import { dataNodesOf } from "../../core/facts/tied-nodes.ts";
import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { Volume } from "../../core/model/records.ts";
import type { State } from "../../core/model/world.ts";
import type * as contract from "../../contract/volumes.ts";
import { type Handlers, mutate, requireStackAccess } from "../bind.ts";
import type { ApiDependencies } from "../dependencies.ts";
import { volumeDataHandlers } from "./volume-data.ts";
import { recoveryHandlers } from "./volume-recovery.ts";
import { volumeDeletionViews, volumeSizes, volumeView } from "./volume-views.ts";

const byName = (a: { readonly name: string }, b: { readonly name: string }): number => (a.name < b.name ? -1 : 1);

/**
 * Returns the volumes, sorted by name. Leaves out a volume that is only a template, from which each replica of a
 * service has received its own volume.
 */
export function volumeViews(state: State): readonly contract.VolumeView[] {
  const tasks = runningTasksByVolume(state);
  return nonTemplateVolumes(state)
    .map((volume) => volumeView(state, volume, tasks))
    .sort(byName);
}

/**
 * Throws `conflict` unless the nodes confirm that they have the volume's current data. A node that has just failed
 * still counts as ready for some seconds, so the coordinator's records do not prove that the data exists. `volumePin`
 * is the record of which nodes have a volume's data.
 */
async function checkCurrentDataExists({ backend }: ApiDependencies, { id, name }: Volume): Promise<void> {
  const { state } = backend.world();
  const pin = state.volumePin.get(id);
  for (const nodeId of dataNodesOf(pin).filter((other) => pin?.createdOnNodeIds?.includes(other))) {
    const problem = await backend.missingVolumes(nodeId, [name]).then(
      (missing) => (missing.length === 0 ? undefined : "no longer has the current data"),
      (error: unknown) => `has the current data, but does not answer (${reasonOf(error)})`,
    );
    if (problem !== undefined)
      throw new DavitError(
        "conflict",
        `cannot delete the old copies of ${name}: ${nodeName(state, nodeId)} ${problem}`,
        {
          hint: "the old copies may be all that is left: see davit status",
        },
      );
  }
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
    "DELETE /v1/volumes/{ref}/old-copies": async ({ params, query, actor, ifMatch }) => {
      const volume = findByNameOrId("volume", backend.world().state.volume.values(), params.ref);
      const { id, name, stack } = volume;
      requireStackAccess(deps, actor, "volume.remove_old_copies", stack);
      await checkCurrentDataExists(deps, volume);
      const nodes = backend.world().state.node.values();
      const nodeId = query.node === undefined ? undefined : findByNameOrId("node", nodes, query.node).id;
      const command = ifUnchanged(
        `volume ${name}`,
        ifMatch,
        (state) => state.volume.get(id),
        removeStaleData(id, nodeId),
      );
      await mutate(deps, actor, "volume.remove_old_copies", command);
      return undefined;
    },
    "GET /v1/volume-sizes": ({ query: { volume: ref }, actor }) =>
      deps.nodeQueries.run(actor, "volume sizes", ref ?? "", () => {
        const volumes = [...backend.world().state.volume.values()];
        return volumeSizes(deps, actor, ref === undefined ? volumes : [findByNameOrId("volume", volumes, ref)]);
      }),
    ...recoveryHandlers(deps),
    ...volumeDataHandlers(deps),
    "GET /v1/volume-deletions": () => volumeDeletionViews(backend.world()),
  };
}
