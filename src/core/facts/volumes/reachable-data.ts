// Finds the other services whose data a task could change, as an application does when it migrates its database. Many
// Compose files name that database only in a secret or a mounted file, so a shared network is enough. Pure.

import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { specOf } from "../services/current-version.ts";
import { dataOf } from "./task-data.ts";

export function canReachOtherData(state: State, { name, stack, template }: ServiceSpec): boolean {
  const networks = new Set(template.networks.map(({ network }) => network));
  return state.service.values().some((other) => {
    const sharesNetwork = specOf(state, other).template.networks.some(({ network }) => networks.has(network));
    // Without a network of its own, a task may use the published ports of its stack, or its main service's networks.
    const isReachable = sharesNetwork || (networks.size === 0 && other.stack === stack);
    return (
      other.name !== name &&
      isReachable &&
      dataOf(state, other).some(({ kind, isAwaited }) => isAwaited || kind !== "volume")
    );
  });
}
