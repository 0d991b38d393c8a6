// Tells what a rebuild on new hosts holds back: the services whose data is not back, and all that a rehearsal must not
// do to the living cluster. Pure.

import type { Rebuild, RebuildItem } from "../../model/cluster/rebuild.ts";
import { findCluster, type State } from "../../model/world.ts";

export const REHEARSAL_REASON = "this cluster is a rehearsal, which makes no backups until davit restore --dismiss";

export function rebuildOf(state: Pick<State, "cluster">): Rebuild | undefined {
  return findCluster(state)?.rebuild;
}

export function isRehearsal(state: Pick<State, "cluster">): boolean {
  return rebuildOf(state)?.isRehearsal === true;
}

/** Returns why no task of the service may be placed. */
export function rebuildWaitReason(state: State, serviceId: string): string | undefined {
  const rebuild = rebuildOf(state);
  const service = rebuild && state.service.get(serviceId);
  if (rebuild === undefined || service === undefined) return undefined;
  if (rebuild.hasNodes !== true) return "the rebuild waits for its hosts: run davit init --from again";
  const name = state.service.get(service.oneOffSourceId ?? "")?.name ?? service.name;
  const item = rebuild.items.find(({ state: itemState, stacks, services }) =>
    itemState === "pending"
      ? stacks.includes(service.stack ?? name)
      : itemState !== "restored" && services.includes(name),
  );
  return item && `${describeItem(item)} is not back from the backup yet: see davit status`;
}

export function describeItem({ kind, name, node }: Pick<RebuildItem, "kind" | "name" | "node">): string {
  if (kind === "host_folder") return `${name} of ${node}`;
  return kind === "image" ? `the image ${name}` : name;
}
