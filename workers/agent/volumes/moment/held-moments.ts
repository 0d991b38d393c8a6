// Holds a moment for the coordinator, so that the backups or the export of several volumes can read it. Each read is an
// operation of its own.

import { randomUUID } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import type { MomentOutcome, MomentStep } from "#core/protocol/moment-calls.ts";
import type { VolumeOperation } from "../base/operation.ts";
import { sourcePathOf } from "../base/volume-access.ts";
import { type AwaitOthers, type Moment, withMoment } from "./capture.ts";
import { attemptsToSkip } from "./read-once.ts";
import { setAsideOutdatedSqliteCopies } from "./sqlite-copies.ts";
import type { VolumeView } from "./view.ts";

export type HeldView = VolumeView & Omit<Moment, "views">;

const heldMoments = new Map<string, Moment>();

export const holdMoment: VolumeOperation<"holdMoment"> = async (context, request) => {
  const { volumes, sharedId, exportAttempt, mayPause = true } = request;
  // An export may run during a backup, whose copies are not outdated.
  if (exportAttempt === undefined)
    for (const volume of volumes) await setAsideOutdatedSqliteCopies(await sourcePathOf(context, volume));
  const earlier =
    exportAttempt !== undefined && mayPause ? await attemptsToSkip(context, volumes, exportAttempt) : request.earlier;
  const report = (outcome: MomentOutcome | MomentStep): Promise<void> =>
    context.output(Buffer.from(JSON.stringify(outcome)));
  const input = context.input[Symbol.asyncIterator]();
  const awaitOthers: AwaitOthers = async (kind) => {
    await report({ kind });
    if ((await input.next()).done === true) throw new DavitError("unavailable", "another node could not pause");
  };
  await withMoment(
    context,
    { ...request, earlier, awaitOthers: sharedId === undefined ? undefined : awaitOthers },
    async (capture) => {
      if (capture.kind !== "held") return await report(capture);
      const { moment, ...outcome } = capture;
      const id = sharedId ?? randomUUID();
      heldMoments.set(id, moment);
      try {
        await report({ ...outcome, id });
        while ((await input.next()).done !== true);
      } finally {
        heldMoments.delete(id);
      }
    },
  );
  return null;
};

/** Throws if the moment is no longer held. Its copies are then being removed, so ask again after reading them. */
export function heldViewOf(id: string, volume: string): HeldView {
  const moment = heldMoments.get(id);
  const view = moment?.views.get(volume);
  if (moment === undefined || view === undefined)
    throw new DavitError("unavailable", "the connection to the coordinator was interrupted while the data was read");
  return { ...view, atMs: moment.atMs, flushedAtMs: moment.flushedAtMs };
}
