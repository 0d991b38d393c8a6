// Tells the user that a coordinator is older than the previous release. Such a coordinator lacks endpoints and refuses
// fields, so its version is asked for only after one of these errors. Other requests need no further round trip.

import type { CallRoute, DavitClient } from "#client/types.ts";
import { DavitError } from "#core/base/errors.ts";
import { type Build, isOutdated, PREVIOUS_RELEASE } from "#core/model/features.ts";

export const UPGRADE_IN_STEPS_HINT = `install davit ${PREVIOUS_RELEASE.version} first, and run \`davit upgrade\` with it. Then upgrade to this version`;

export function throwIfOutdated(coordinator: (Build & { readonly version: string }) | undefined): void {
  if (coordinator === undefined || !isOutdated(coordinator)) return;
  throw new DavitError(
    "not_supported",
    `the coordinator runs davit ${coordinator.version}, but this davit needs ${PREVIOUS_RELEASE.version} or newer`,
    { hint: UPGRADE_IN_STEPS_HINT },
  );
}

export function withVersionCheck(client: DavitClient): DavitClient {
  const callRoute: CallRoute = async (route, ...input) => {
    try {
      return await client(route, ...input);
    } catch (error) {
      if (error instanceof DavitError && (error.code === "not_found" || error.code === "invalid_input"))
        throwIfOutdated(await client("GET /v1/version").catch(() => undefined));
      throw error;
    }
  };
  return Object.assign(callRoute, client);
}
