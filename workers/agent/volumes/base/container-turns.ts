// Lets the pause of a second copy and the commands of a backup take turns in a container. Docker refuses a command in a
// paused container, and may hang if it pauses a container while a command starts there.

import type { Clock } from "#ports/clock.ts";

/** For each container, the end of the last turn that somebody has or waits for. */
const lastTurns = new Map<string, Promise<void>>();

/**
 * Waits until the earlier turns in these containers have ended. Returns a function that ends this turn. It ends by itself
 * after `limitMs`, so that nobody waits for a caller that has failed.
 */
export async function takeTurn(
  clock: Pick<Clock, "after">,
  containerIds: readonly string[],
  limitMs: number,
): Promise<() => void> {
  const earlier = containerIds.flatMap((id) => lastTurns.get(id) ?? []);
  const { promise: turn, resolve } = Promise.withResolvers<void>();
  for (const id of containerIds) lastTurns.set(id, turn);
  await Promise.all(earlier);
  const timer = clock.after(limitMs, end);
  function end(): void {
    timer.cancel();
    for (const id of containerIds) if (lastTurns.get(id) === turn) lastTurns.delete(id);
    resolve();
  }
  return end;
}
