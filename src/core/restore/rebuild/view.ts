// Builds the view of a rebuild, for the API and for the plan that `davit init --from` shows before it begins. Pure.

import type { RebuildView } from "#contract/cluster/backups.ts";
import { lastingServices } from "../../backups/cluster/data.ts";
import { optionalField } from "../../base/optional-field.ts";
import { renderConstraint } from "../../facts/nodes/constraint.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { isGlobalService } from "../../facts/volumes/copies.ts";
import type { State } from "../../model/world.ts";
import { requireRebuild, successorOf } from "./steps.ts";

/** `arrivedBytes` is the part of the pending items that is there. */
export function rebuildView(state: State, toIsoTime: (atMs: number) => string, arrivedBytes = 0): RebuildView {
  const rebuild = requireRebuild(state);
  const { backupAtMs, isRehearsal, oldNodes, items, notes } = rebuild;
  const services = lastingServices(state).filter((service) => !isGlobalService(service));
  return {
    backupAt: toIsoTime(backupAtMs),
    ...optionalField("isRehearsal", isRehearsal),
    oldNodes: oldNodes.map(({ isManager: _isManager, successorId: _successorId, ...old }) => ({
      ...old,
      ...optionalField("successor", successorOf(state, rebuild, old.name)?.name),
    })),
    items: items.map(({ snapshot: _snapshot, isFile: _isFile, ...item }) => item),
    doneBytes: items.reduce((sum, item) => sum + (item.state === "restored" ? item.bytes : 0), arrivedBytes),
    services: services.map((service) => {
      const { container, placement } = specOf(state, service).template;
      const image = state.image.values().find(({ reference }) => reference === container.image);
      const constraints = placement.constraints.map(renderConstraint);
      return { name: service.name, constraints, ...optionalField("platform", image?.platform) };
    }),
    notes,
  };
}
