// Tells which migrations have yet to run on restored data. The services that need them do not start before. Pure.

import type { DataRollback } from "../../model/cluster/data-rollback.ts";
import type { Service } from "../../model/records.ts";
import type { World } from "../../model/world.ts";
import { isYetToComplete } from "../services/dependencies.ts";

/** One that has failed stays pending, until a user corrects, stops or removes it. */
export function pendingMigrationsOf(world: World, { restore }: DataRollback): readonly Service[] {
  return (restore?.migrations ?? [])
    .flatMap((id) => world.state.service.get(id) ?? [])
    .filter((migration) => isYetToComplete(world, migration));
}
