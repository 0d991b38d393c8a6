// Checks, before `davit upgrade --back` changes anything, that the previous version can take over the cluster.

import { DavitError } from "#core/base/errors.ts";
import { type Build, isOutdated, PREVIOUS_RELEASE } from "#core/model/features.ts";
import type { CliContext } from "../../base/context.ts";

/**
 * Refuses a downgrade if the cluster has a standby, because a standby must never be older than its primary. A
 * coordinator that does not answer passes this check. That is safe, because the database of a primary or a standby is
 * never converted back to the older schema.
 */
export async function throwIfStandbyExists(context: CliContext): Promise<void> {
  const view = await (await context.client())("GET /v1/standby").catch(() => undefined);
  if (view === undefined || view.state === "none") return;
  throw new DavitError("conflict", "cannot return to the previous version: the cluster has a standby", {
    hint: `nothing was changed. Run \`davit standby rm ${view.standby ?? "NODE"}\`, then this command on the primary's machine`,
  });
}

/** `previous` is what the binary at `path` reports. */
export function throwIfTargetIsOutdated(path: string, previous: Build): void {
  if (!isOutdated(previous)) return;
  const { version } = PREVIOUS_RELEASE;
  throw new DavitError("not_supported", `cannot return to the previous version: ${path} is older than ${version}`, {
    hint: `nothing was changed. Put the binary of davit ${version} at that path, then run the same command again`,
  });
}
