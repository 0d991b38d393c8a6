// Handles the API endpoints for volumes.

import type * as contract from "#contract/volumes/volumes.ts";
import type { VolumeId } from "#core/base/ids.ts";
import { ifUnchanged } from "#core/commands/base/if-match.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { removeStaleData, removeVolume } from "#core/commands/volumes/volumes.ts";
import { holdersOf, pinOf } from "#core/facts/volumes/copies.ts";
import { copyRisks } from "#core/volumes/data-risk.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { volumeDeletionViews, volumeSizes, volumeView, volumeViews } from "../../views/volumes/volume-views.ts";
import { dataFacts, DEFAULT_ACCEPTED_RISK, prepareDeletionCheck, withCheck } from "./deletion-guard.ts";
import { localPathHandlers } from "./local-paths.ts";
import { volumeDataHandlers } from "./volume-data.ts";
import { recoveryHandlers } from "./volume-recovery.ts";

export function volumeHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const measure = (actor: Actor, ref?: string): Promise<readonly contract.VolumeSizeView[]> =>
    deps.nodeQueries.run(actor, "volume sizes", ref ?? "", () => {
      const volumes = [...backend.world().state.volume.values()];
      return volumeSizes(deps, actor, ref === undefined ? volumes : [findByNameOrId("volume", volumes, ref)]);
    });

  return {
    "GET /v1/volumes": () => volumeViews(backend.world().state),
    "GET /v1/volumes/{ref}": ({ params }) => {
      const { state } = backend.world();
      const volume = findByNameOrId("volume", state.volume.values(), params.ref);
      return withProgress(deps, volume.id, volumeView(state, volume));
    },
    "DELETE /v1/volumes/{ref}": async ({ params, query, actor, ifMatch }) => {
      const { id, name, stack, external } = findByNameOrId("volume", backend.world().state.volume.values(), params.ref);
      requireStackAccess(deps, actor, "volume.remove", stack);
      // The request names exactly the data that it deletes.
      const { data, accept = "maybe_last" } = query;
      const remove =
        data === true && !external
          ? withCheck(
              removeVolume(id, true),
              await prepareDeletionCheck(deps, actor, { kind: "volume", volume: name }, accept),
            )
          : removeVolume(id, data);
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), remove);
      await mutate(deps, actor, "volume.remove", command);
      return undefined;
    },
    "DELETE /v1/volumes/{ref}/old-copies": async ({ params, query, actor, ifMatch }) => {
      const { id, name, stack } = findByNameOrId("volume", backend.world().state.volume.values(), params.ref);
      requireStackAccess(deps, actor, "volume.remove_old_copies", stack);
      const nodes = backend.world().state.node.values();
      const node = query.node === undefined ? undefined : findByNameOrId("node", nodes, query.node);
      const deletion = { kind: "old_copies", volume: name, node: node?.name } as const;
      const check = await prepareDeletionCheck(deps, actor, deletion, query.accept ?? DEFAULT_ACCEPTED_RISK);
      const remove = withCheck(removeStaleData(id, node?.id), check);
      const command = ifUnchanged(`volume ${name}`, ifMatch, (state) => state.volume.get(id), remove);
      await mutate(deps, actor, "volume.remove_old_copies", command);
      return undefined;
    },
    "GET /v1/volume-sizes": ({ query: { volume, lastKnown }, actor }) => {
      if (lastKnown !== true) return measure(actor, volume);
      const { state, presence } = backend.world();
      const places = [...state.volume.values()].map(({ id }) => [id, holdersOf(pinOf(state, id))]);
      const key = JSON.stringify([volume, places, [...presence]]);
      return deps.lastKnownSizes.read(actor.id, key, () => measure(actor, volume));
    },
    "GET /v1/volume-risks": async ({ actor }) => {
      const sizes = await measure(actor);
      return copyRisks(dataFacts(backend.world(), sizes, backend.nowMs()));
    },
    ...recoveryHandlers(deps),
    ...volumeDataHandlers(deps),
    ...localPathHandlers(deps),
    "GET /v1/volume-deletions": () => volumeDeletionViews(backend.world()),
  };
}

/** Progress is only in the coordinator's memory. */
function withProgress({ backend }: ApiDependencies, id: VolumeId, view: contract.VolumeView): contract.VolumeView {
  const { run } = view.backup ?? {};
  const read = run?.kind === "backup" ? backend.backupProgress(id) : undefined;
  const sent = view.transfer && backend.moveProgress(id);
  return {
    ...view,
    ...(run && read && { backup: { ...view.backup, run: { ...run, progress: read } } }),
    ...(view.transfer && sent && { transfer: { ...view.transfer, progress: sent } }),
  };
}
