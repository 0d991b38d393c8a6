// Derives the location of volume data from the running tasks after a restore, because a volume may have been created or
// moved since the backup. No task may start on stale data. Also adopts networks that are missing from the backup. Pure.

import { putPin } from "../commands/node-data.ts";
import type { NodeId } from "../model/ids.ts";
import type { Network, Service, Volume } from "../model/records.ts";
import type { NetworkRoutes, RoutesSection } from "../model/routes.ts";
import { isPinnedVolume } from "../model/service-spec.ts";
import type { TaskWork, VolumeWork } from "../model/work.ts";
import type { AdoptionDraft } from "./draft.ts";
import { declaredFor } from "./found-container.ts";
import type { FoundTask } from "./reports.ts";

/** `tasks` are all running tasks of the service. */
export function adoptVolumes(draft: AdoptionDraft, service: Service, tasks: readonly FoundTask[]): void {
  const users = new Map<string, { readonly work: VolumeWork; readonly slot: number; readonly nodeIds: Set<NodeId> }>();
  for (const { node, work } of tasks)
    for (const volume of work.volumes) {
      const known = users.get(volume.name) ?? { work: volume, slot: work.slot, nodeIds: new Set<NodeId>() };
      users.set(volume.name, known);
      known.nodeIds.add(node.id);
    }
  for (const { work, slot, nodeIds } of users.values()) {
    const volume = volumeNamed(draft, work.name);
    const record = volume ?? newVolume(draft, service, work, service.mode.kind === "replicated" ? slot : 0);
    if (isPinnedVolume(record)) pin(draft, record, nodeIds, service.mode.kind === "global");
  }
}

function volumeNamed(draft: AdoptionDraft, name: string): Volume | undefined {
  return [...draft.state.volume.values()].find((volume) => volume.name === name);
}

/** Creates a volume record. For a per-replica volume, it also creates the declared volume if that is missing. */
function newVolume(draft: AdoptionDraft, service: Service, work: VolumeWork, slot: number): Volume {
  const { name, driver, driverOpts, labels, external } = work;
  const { stack } = service;
  const declared = declaredFor(name, slot);
  if (declared !== undefined) {
    const one = volumeNamed(draft, declared) ?? newVolume(draft, service, { ...work, name: declared }, 0);
    if (one.perReplica !== true) draft.change({ op: "put", kind: "volume", record: { ...one, perReplica: true } });
  }
  const record: Volume = {
    id: draft.context.newId<"volume">(),
    index: 1,
    createdAtMs: draft.context.nowMs,
    name,
    ...(stack === undefined || external ? {} : { stack }),
    driver,
    driverOpts,
    labels,
    external,
    ...(declared === undefined ? {} : { replica: { of: declared, slot } }),
  };
  draft.change({ op: "put", kind: "volume", record });
  return record;
}

/**
 * Pins a volume to `nodesInUse`, the nodes whose tasks use it now. `isPerNode` means that each node has its own data.
 */
function pin(draft: AdoptionDraft, volume: Volume, users: ReadonlySet<NodeId>, isEverywhere: boolean): void {
  const known = draft.state.volumePin.get(volume.id);
  const before = known?.nodeIds ?? [];
  if ([...users].every((id) => before.includes(id))) return;
  const left = isEverywhere ? [] : before.filter((id) => !users.has(id));
  const nodeIds = [...before.filter((id) => !left.includes(id)), ...[...users].filter((id) => !before.includes(id))];
  const madeOn = [...new Set([...(known?.madeOn ?? []), ...users])].filter((id) => nodeIds.includes(id));
  const old = [...new Set([...(known?.old ?? []), ...left])].filter((id) => !nodeIds.includes(id));
  draft.change(putPin({ ...known, id: volume.id, nodeIds, madeOn, old }));
}

/** Creates the networks of a service that are missing from the backup. */
export function adoptNetworks(draft: AdoptionDraft, work: TaskWork, routes: readonly RoutesSection[]): void {
  const service = routes.find((section) => section.kind === "service" && section.serviceId === work.serviceId);
  if (service?.kind !== "service") return;
  const known = new Set([...draft.state.network.values()].map(({ name }) => name));
  for (const { network: name } of service.networks) {
    if (known.has(name)) continue;
    const told = routes.find(
      (section): section is NetworkRoutes => section.kind === "network" && section.name === name,
    );
    const record: Network = {
      id: draft.context.newId<"network">(),
      index: 1,
      createdAtMs: draft.context.nowMs,
      name,
      ...(work.stack === undefined ? {} : { stack: work.stack }),
      driver: "bridge",
      internal: told?.internal ?? false,
      labels: {},
      external: false,
    };
    draft.change({ op: "put", kind: "network", record });
  }
}
