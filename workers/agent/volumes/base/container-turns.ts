// Lets pauses and the starts of commands take turns in a container. Docker refuses a command in a paused container.

import type { Clock } from "#ports/clock.ts";

type Turn = { readonly containerIds: readonly string[]; readonly isShared: boolean; readonly ended: Promise<void> };

/** The turns that somebody has or waits for. */
const turns = new Set<Turn>();

/**
 * Waits until the earlier turns in these containers have ended; shared turns do not wait for each other. Returns a
 * function that ends this turn. It ends by itself after `limitMs`, so that nobody waits for a caller that has failed.
 */
export async function takeTurn(
  clock: Pick<Clock, "after">,
  containerIds: readonly string[],
  limitMs: number,
  { isShared = false }: { readonly isShared?: boolean } = {},
): Promise<() => void> {
  const earlier = [...turns].filter(
    (other) => !(isShared && other.isShared) && other.containerIds.some((id) => containerIds.includes(id)),
  );
  const { promise: ended, resolve } = Promise.withResolvers<void>();
  const turn = { containerIds, isShared, ended };
  turns.add(turn);
  await Promise.all(earlier.map((other) => other.ended));
  const timer = clock.after(limitMs, end);
  function end(): void {
    timer.cancel();
    turns.delete(turn);
    resolve();
  }
  return end;
}
