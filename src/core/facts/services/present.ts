// Tells the services that stay in their stack from those that exist only for a while. Pure.

import type { Service } from "../../model/records.ts";

/** False for a one-off container, and for a leaving service, whose removal needs no further command. */
export function isPresent(service: Service | undefined): boolean {
  return service !== undefined && (service.leaving ?? service.oneOffSourceId) === undefined;
}
