// Tells what a rebuild on new hosts holds back: the services whose data is not back, and all that a rehearsal must not
// do to the living cluster. Pure.

import type { Rebuild, RebuildItem } from "../../model/cluster/rebuild.ts";
import { findCluster, type State } from "../../model/world.ts";

export const REHEARSAL_REASON = "this cluster is a rehearsal, which makes no backups until `davit restore --dismiss`";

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
  if (rebuild.hasNodes !== true) return "the rebuild waits for its hosts: run `davit init --from` again";
  const name = state.service.get(service.oneOffSourceId ?? "")?.name ?? service.name;
  const item = awaitedItemOf(rebuild, { name, stack: service.stack });
  return item && `${describeItem(item)} is not back from the backup yet: see \`davit status\``;
}

/** Data that is on its way holds back its whole stack, and other missing data only its own services. */
export function awaitedItemOf(
  { items }: Rebuild,
  { name, stack = name }: { readonly name: string; readonly stack?: string | undefined },
): RebuildItem | undefined {
  return items.find(({ state, stacks, services }) =>
    state === "pending" ? stacks.includes(stack) : state !== "restored" && services.includes(name),
  );
}

/** Returns what `davit restore --dismiss` gives up. Folders that the backup lacks go first, and alone. */
export function itemsToGiveUp<Item extends Pick<RebuildItem, "kind" | "state">>(
  items: readonly Item[],
): readonly Item[] {
  const folders = items.filter(({ kind, state }) => kind === "host_folder" && state === "left_out");
  return folders.length > 0 ? folders : items.filter(({ state }) => state !== "restored");
}

export function describeItem({ kind, name, node }: Pick<RebuildItem, "kind" | "name" | "node">): string {
  if (kind === "host_folder") return `${name} of ${node}`;
  return kind === "image" ? `the image ${name}` : name;
}
