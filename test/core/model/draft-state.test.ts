// Tests the draft of a state, which copies only the kinds of records that change, against a full copy.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DraftState } from "#core/model/draft-state.ts";
import type { Change } from "#core/model/records.ts";
import { applyChanges, copyState, emptyState } from "#core/model/world.ts";

const anyChanges = fc.array(
  fc
    .record({
      kind: fc.constantFrom("task", "taskStatus", "node"),
      id: fc.constantFrom("a", "b", "c"),
      index: fc.option(fc.nat()),
    })
    .map(({ kind, id, index }) =>
      index === null ? { op: "delete", kind, id } : { op: "put", kind, record: { id, index } },
    ),
) as fc.Arbitrary<Change[]>;

test("a draft equals a changed copy of its base, and leaves the base as it was", async () => {
  await fc.assert(
    fc.property(anyChanges, fc.array(anyChanges), (initialChanges, batches) => {
      const base = emptyState();
      applyChanges(base, initialChanges);
      const [before, expected, draft] = [copyState(base), copyState(base), new DraftState(base)];
      for (const changes of batches) {
        draft.apply(changes);
        applyChanges(expected, changes);
        expect(draft.state).toEqual(expected);
      }
      expect(base).toEqual(before);
      expect(draft.state.service).toBe(base.service);
      expect(draft.state === base).toBe(batches.flat().length === 0);
    }),
    { seed: 1 },
  );
});
