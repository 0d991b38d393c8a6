// Reads a volume at one moment for an export. What has been sent cannot be read again, so a volume that was written
// recently is paused and copied at once, even if no file changes just now.

import { MAX_PAUSES } from "#core/backups/moments.ts";
import type { OperationContext } from "../base/operation.ts";
import { runProgram } from "../base/program.ts";
import { sourcePathOf } from "../base/volume-access.ts";
import { startDeadline, withMoment } from "./capture.ts";
import { describeChange } from "./file-states.ts";
import { writersOf } from "./pause.ts";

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
  const sinceMs = context.clock.nowMs();
  const message = `listing and copying its files takes more than ${MAX_PREPARATION_MS / 1_000} s`;
  using deadline = startDeadline(context.clock, MAX_PREPARATION_MS, message);
  const isInUse = await wasWrittenRecently({ ...context, signal: deadline.signal }, volume).catch(() => false);
  for (let attempt = 1; ; attempt++) {
    const earlier = isInUse ? { sinceMs, pauses: attempt } : undefined;
    const request = { volumes: [volume], earlier, deadline: deadline.signal };
    const result = await withMoment(context, request, async (capture) => {
      if (capture.kind === "changed" && attempt < MAX_PAUSES) return TRY_AGAIN;
      if (capture.kind !== "held") return await read().then(() => capture.reason);
      const view = capture.moment.views.get(volume);
      await read(view?.mountNamespace);
      const change = await view?.findChange(context.signal);
      return change && describeChange(change);
    });
    if (result !== TRY_AGAIN) return result;
  }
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
