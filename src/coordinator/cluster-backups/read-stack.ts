// Reads all data of a stack for an export, as it was at one moment. The nodes hold that moment as for a backup. The
// pause has ended before the first byte is read, so a slow reader prolongs only the life of the copies.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type DataPart, NoMomentError, type StackData } from "#core/commands/stacks/describe-export.ts";
import type { Node } from "#core/model/records.ts";
import type { MomentOutcome, MomentRequest } from "#core/protocol/moment-calls.ts";
import type { HoldMoment } from "../volumes/clients/shared-moments.ts";
import type { VolumeClient } from "../volumes/clients/volume-client.ts";
import type { ClusterBackupClient } from "./client.ts";
import { holdOnNodes } from "./stack-moment.ts";

export type StackReader = {
  readonly clusterBackupClient: Pick<ClusterBackupClient, "openMoment">;
  readonly volumes: Pick<VolumeClient, "exportArchive">;
  readonly newId: () => string;
};

type PlacedData = Pick<StackData, "name" | "source" | "mayPause"> & { readonly holder: Node };

/** Throws a `NoMomentError` unless all parts show one moment. The nodes drop their copies when the generator ends. */
export async function* readStack(
  { clusterBackupClient, volumes, newId }: StackReader,
  all: readonly PlacedData[],
  exportAttempt: number,
  signal: AbortSignal,
): AsyncGenerator<DataPart, void> {
  await using releases = new AsyncDisposableStack();
  const hold = holdOnNodes(clusterBackupClient, new Map(all.map((data, at) => [`${at}`, data])), { newId, signal });
  const momentIds = new Map<boolean, string>();
  // Data without a pause is listed before the others pause. If it is unchanged after it is read, it shows that moment.
  for (const mayPause of [false, true]) {
    const keys = all.flatMap((data, at) => (data.mayPause === mayPause ? `${at}` : []));
    if (keys.length === 0) continue;
    const outcome = await holdUntil(releases, hold, { volumes: keys, exportAttempt, mayPause });
    if (outcome.kind !== "held") throw new NoMomentError(outcome.reason, outcome.kind === "changed");
    momentIds.set(mayPause, outcome.id);
  }
  for (const [index, { name, holder, source, mayPause }] of all.entries()) {
    const archive = volumes.exportArchive(holder, { volume: source, momentId: momentIds.get(mayPause) }, signal);
    releases.defer(() => archive.return().then(() => undefined));
    const next = (): ReturnType<typeof archive.next> => archive.next().catch((cause) => failReading(name, cause));
    let step = await next();
    for (; step.done !== true; step = await next()) yield { index, bytes: step.value };
    if (step.value !== undefined)
      throw new NoMomentError(`${name}${mayPause ? "" : " has 'pause: false'"}: ${step.value}`, true);
    yield { index, bytes: undefined };
  }
}

function holdUntil(releases: AsyncDisposableStack, hold: HoldMoment, request: MomentRequest): Promise<MomentOutcome> {
  const [held, released] = [Promise.withResolvers<MomentOutcome>(), Promise.withResolvers<void>()];
  const holding = hold(request, (outcome) => (held.resolve(outcome), released.promise)).catch(held.reject);
  releases.defer(() => (released.resolve(), holding));
  return held.promise;
}

function failReading(name: string, cause: unknown): never {
  throw new DavitError("unavailable", `${name}: ${reasonOf(cause)}`, { cause });
}
