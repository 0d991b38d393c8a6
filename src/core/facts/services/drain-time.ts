// Decides which `x-davit.drain` applies to a task that stops. A change of that key replaces no task, so the service's
// current setting must reach the tasks of earlier versions. Pure.

import type { ServiceSpec } from "../../model/services/service-spec.ts";

/** Returns undefined if neither the service's current version nor the task's own one sets a time. */
export function chosenDrainMs(current: ServiceSpec | undefined, own: ServiceSpec | undefined): number | undefined {
  return current?.reach?.drainMs ?? own?.reach?.drainMs;
}
