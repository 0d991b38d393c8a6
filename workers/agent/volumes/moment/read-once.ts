// Reads a volume at one moment for an export. What has been sent cannot be read again, so a volume that was written
// recently is paused and copied at once, even if no file changes just now.

import { MAX_PAUSES } from "#core/backups/moments.ts";
import { invariant } from "#core/base/invariant.ts";
import type { EarlierAttempts } from "#core/protocol/moment-calls.ts";
import type { OperationContext } from "../base/operation.ts";
import { runProgram } from "../base/program.ts";
import { sourcePathOf } from "../base/volume-access.ts";
import { startDeadline, withMoment } from "./capture.ts";
import { describeChange } from "./file-states.ts";
import { writersOf } from "./pause.ts";
import type { VolumeView } from "./view.ts";

const RECENT_MINUTES = 60;
/** The command line waits 60 s for the first byte of an export. */
const MAX_PREPARATION_MS = 45_000;
const TRY_AGAIN = Symbol("try again");

/** Calls `read` once. Returns the reason why it has not seen one moment, or undefined if it has. */
export async function readOnceAtOneMoment(
  context: OperationContext,
  volume: string,
  read: (mountNamespace?: string) => Promise<void>,
): Promise<string | undefined> {
  const message = `listing and copying its files takes more than ${MAX_PREPARATION_MS / 1_000} s`;
  using deadline = startDeadline(context.clock, MAX_PREPARATION_MS, message);
  const first = await attemptsToSkip({ ...context, signal: deadline.signal }, [volume], 1);
  for (let attempt = 1; ; attempt++) {
    const earlier = first && { ...first, pauses: attempt };
    const request = { volumes: [volume], earlier, deadline: deadline.signal };
    const result = await withMoment(context, request, async (capture) => {
      if (capture.kind === "changed" && attempt < MAX_PAUSES) return TRY_AGAIN;
      if (capture.kind !== "held") return await read().then(() => capture.reason);
      const view = capture.moment.views.get(volume);
      invariant(view !== undefined, "a moment has a view of each of its volumes");
      return await readView(context, () => view, read);
    });
    if (result !== TRY_AGAIN) return result;
  }
}

/** Returns what has changed if `read` has not seen the view's moment. `requireView` throws once the view is gone. */
export async function readView(
  { signal }: OperationContext,
  requireView: () => VolumeView,
  read: (mountNamespace?: string) => Promise<void>,
): Promise<string | undefined> {
  await read(requireView().mountNamespace);
  const change = await requireView().findChange(signal);
  return change && describeChange(change);
}

/** For volumes in use, an export begins where a backup would be after this many pauses. */
export async function attemptsToSkip(
  context: OperationContext,
  volumes: readonly string[],
  pauses: number,
): Promise<EarlierAttempts | undefined> {
  const sinceMs = context.clock.nowMs();
  for (const volume of volumes)
    if (await wasWrittenRecently(context, volume).catch(() => false)) return { sinceMs, pauses };
  return undefined;
}

async function wasWrittenRecently(context: OperationContext, volume: string): Promise<boolean> {
  if (!(await writersOf(context, [volume])).some(({ state }) => ["running", "paused"].includes(state))) return false;
  const found: Uint8Array[] = [];
  await runProgram(["find", ".", "-cmin", `-${RECENT_MINUTES}`, "-print", "-quit"], {
    cwd: await sourcePathOf(context, volume),
    signal: context.signal,
    output: (bytes) => void found.push(bytes),
  });
  return found.length > 0;
}
