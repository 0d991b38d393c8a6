// Handles the API endpoints for volumes and networks.

import { ifUnchanged } from "../../core/commands/if-match.ts";
import { findByNameOrId } from "../../core/commands/resolve.ts";
import { nonTemplateVolumes } from "../../core/facts/per-replica-volumes.ts";
import { removeStaleData, removeVolume } from "../../core/commands/volumes/volumes.ts";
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
  return nonTemplateVolumes(state)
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
