// Lists the names, host names and ports of the services and secrets that a restore of the coordinator has lost. They
// look free in the restored state. If a confined token of another stack took one, it would get their requests, or keep
// their stack from being deployed again. Pure.

import { canonicalJson } from "../base/canonical.ts";
import { itemsMissingAfterRestore } from "../facts/cluster/missing-items.ts";
import type { MissingItem, ServiceUses } from "../model/cluster/restore.ts";
import type { State } from "../model/world.ts";

export type Reserved = Pick<ServiceUses, "hosts" | "ports"> & {
  readonly names: Readonly<Record<"service" | "secret" | "network" | "volume", readonly string[]>>;
};

type ValuesOf<Value> = (item: MissingItem) => readonly Value[] | undefined;

/**
 * Leaves out the host names and ports that the stack's own lost services used too, so that it can deploy those again.
 * An object that both used stays reserved, because its owner is not known.
 */
export function reservedForOthers(state: State, stack: string | undefined): Reserved {
  const items = itemsMissingAfterRestore(state).filter(
    (item) => item.kind !== "service" || item.serviceId === undefined || state.service.has(item.serviceId),
  );
  const ofOthers = <Value>(valuesOf: ValuesOf<Value>): readonly Value[] =>
    items.flatMap((item) => (item.stack === stack ? [] : (valuesOf(item) ?? [])));
  const onlyOfOthers = <Value>(valuesOf: ValuesOf<Value>): readonly Value[] => {
    const ownValues = items.flatMap((item) => (item.stack === stack ? (valuesOf(item) ?? []) : []));
    const own = new Set(ownValues.map((value) => canonicalJson(value)));
    return ofOthers(valuesOf).filter((value) => !own.has(canonicalJson(value)));
  };
  const dashboardHosts = [...state.cluster.values()].flatMap(({ restore }) => restore?.dashboardHost ?? []);
  return {
    hosts: [...onlyOfOthers((item) => usesOf(item)?.hosts), ...dashboardHosts],
    ports: onlyOfOthers((item) => usesOf(item)?.ports),
    names: {
      service: ofOthers(({ kind, name }) => (kind === "service" ? [name] : [])),
      secret: ofOthers(({ kind, name }) => (kind === "secret" ? [name] : [])),
      network: ofOthers((item) => usesOf(item)?.networks),
      volume: ofOthers((item) => usesOf(item)?.volumes),
    },
  };
}

function usesOf(item: MissingItem): ServiceUses | undefined {
  return item.kind === "service" ? item.uses : undefined;
}
