// Tests what the coordinator tells the nodes about each other's pauses.

import { expect, test } from "vitest";
import { PauseRelay } from "#coordinator/sessions/pause-relay.ts";
import { asId } from "#core/base/ids.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

/** Each step has the reports that arrive at one time, a second after the step before. */
async function relayed(...steps: readonly (readonly [node: string, remainingMs: number])[][]): Promise<number[]> {
  const clock = new FakeClock();
  const sent: number[] = [];
  const relay = new PauseRelay(clock, (remainingMs) => sent.push(remainingMs));
  for (const reports of steps) {
    for (const [node, remainingMs] of reports) relay.record(asId<"node">(node), remainingMs);
    await clock.advance(1_000);
  }
  return sent;
}

test("the end of one node's pause does not end that of another", async () => {
  const sent = await relayed([["n1", 15_000]], [["n2", 15_000]], [["n2", 0]], [["n1", 0]]);
  expect(sent).toEqual([14_900, 14_900, 12_900, 0]);
});

test("a node can neither flood the others nor claim a longer pause", async () => {
  const flood = Array.from({ length: 1_000 }, () => ["n1", 1e9] as const);
  expect(await relayed(flood, [["n2", NaN]])).toEqual([14_900, 13_900]);
});
