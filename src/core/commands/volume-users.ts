// Finds the services that mount a volume. Pure.

import type { Service, Volume } from "../model/records.ts";
import { declaredName } from "../facts/replica-volumes.ts";
import type { State } from "../model/world.ts";
import { specOf } from "./versions.ts";

/** Whether the current version of a service mounts a volume. Another stack can mount the volume of one replica by its full name. */
export function mounts(state: State, service: Service, volume: Volume): boolean {
  return specOf(state, service).template.container.mounts.some(
    (mount) => mount.kind === "volume" && (mount.volume === declaredName(volume) || mount.volume === volume.name),
  );
}

/** The stacks that have a service which mounts a volume; undefined stands for services without a stack. */
export function stacksMounting(state: State, volume: Volume): ReadonlySet<string | undefined> {
  const users = [...state.service.values()].filter((service) => mounts(state, service, volume));
  return new Set(users.map(({ stack }) => stack));
}
