// Tells whether a container asks to reach the programs on its host, with `host-gateway` in `extra_hosts`. Pure.

import type { ContainerSpec } from "../../model/services/service-spec.ts";

export function usesHostGateway({ networkMode, runtime }: ContainerSpec): boolean {
  return networkMode === undefined && (runtime.extraHosts ?? []).some((entry) => entry.endsWith(":host-gateway"));
}
