// Tests when the list of volumes waits for their sizes, and when it shows the last known ones.

import { expect, test } from "vitest";
import { LastKnownSizes } from "#api/server/last-known-sizes.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

function startList() {
  const clock = new FakeClock();
  const sizes = new LastKnownSizes(clock);
  /** Returns the size that is shown, how long that took, and whether it is marked as earlier. */
  return async (bytes: number, takesMs: number, places = "data n1", caller = "admin") => {
    const startedMs = clock.nowMs();
    const measure = () => clock.sleep(takesMs).then(() => [{ volume: "data", node: "n1", bytes }]);
    const shown = sizes
      .read(caller, places, measure)
      .then(([size]) => [size?.bytes, clock.nowMs() - startedMs, size?.measuredAt !== undefined]);
    await clock.advance(takesMs);
    return await shown;
  };
}

test("a list waits for new sizes while measuring is quick, and not at all once it is slow", async () => {
  const list = startList();
  expect(await list(1, 100)).toEqual([1, 100, false]);
  expect(await list(2, 100)).toEqual([2, 100, false]);
  expect(await list(3, 3_000)).toEqual([2, 200, true]);
  expect(await list(4, 100)).toEqual([3, 0, true]);
  expect(await list(5, 100)).toEqual([5, 100, false]);
});

test("other volumes and another caller never get the known sizes", async () => {
  const list = startList();
  await list(1, 3_000);
  expect(await list(2, 3_000, "data n2")).toEqual([2, 3_000, false]);
  expect(await list(3, 3_000, "data n2", "confined")).toEqual([3, 3_000, false]);
});
