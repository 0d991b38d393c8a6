// Finds the deletions of old data that the coordinator has cancelled. They leave the list of pending deletions just as
// finished ones do, so only their events tell a command that the data is still there.

import type { EventView } from "#contract/cluster/system.ts";
import { DavitError } from "#core/base/errors.ts";
import type { CliContext } from "../../base/context.ts";

/** Returns their stored events, oldest first. */
export async function cancelledDeletions(context: CliContext): Promise<readonly EventView[]> {
  const client = await context.client();
  const events = await Array.fromAsync(client.events({ past: true, type: "volume.data_kept" }));
  return events.filter(({ data }) => data?.["isCancelled"] === true);
}

/** Throws `conflict` if a deletion of these volumes' data was cancelled after the event `afterSeq`. */
export async function checkNoneCancelled(
  context: CliContext,
  names: ReadonlySet<string>,
  afterSeq = -1,
): Promise<void> {
  const events = (await cancelledDeletions(context)).filter(
    ({ seq, subject }) => seq > afterSeq && names.has(subject.name),
  );
  if (events.length > 0)
    throw new DavitError("conflict", events.map(({ message }) => message).join("; "), {
      hint: "davit does not try again. If that data is not needed, remove the cause and run the command again",
    });
}
