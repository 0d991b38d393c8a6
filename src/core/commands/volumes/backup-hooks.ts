// Chooses the services whose containers may run the `before` and `after` commands of a volume's backup. Pure.

import type { Volume } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import type { BackupHooks } from "../../protocol/backup-calls.ts";
import { owningStackOf } from "./volume-settings.ts";
import { servicesMounting } from "../../facts/volume-users.ts";

/**
 * The commands come from one stack's Compose file, so they never run in a container of another stack. If no stack owns
 * the volume, `configuredByStack` names the stack that manages its backup settings.
 */
export function backupHooksOf(state: State, volume: Volume): BackupHooks {
  const { service, before, after } = volume.backup ?? {};
  if (service !== undefined) return { services: [service], before, after };
  const stack = volume.configuredByStack ?? owningStackOf(volume) ?? volume.stack;
  const mountingServices = servicesMounting(state, volume).filter((candidate) => candidate.stack === stack);
  return { services: mountingServices.map(({ name }) => name).sort(), before, after };
}
