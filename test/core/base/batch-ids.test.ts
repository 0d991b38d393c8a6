// Tests the ids that the scheduler gives to the tasks of one plan.

import { expect, test } from "vitest";
import { batchIdSourceFrom, idAfterStep, idSourceFrom, isId, stepBetweenIds } from "#core/base/ids.ts";

test("the ids of one batch differ in their first ten characters, and share an end that another batch does not have", () => {
  const newId = batchIdSourceFrom("first");
  const ids = Array.from({ length: 5_000 }, () => newId());
  expect(ids.every(isId)).toBe(true);
  expect(new Set(ids.map((id) => id.slice(0, 10))).size).toBe(5_000);
  const ends = new Set(ids.map((id) => id.slice(10)));
  expect(ends.size).toBe(1);
  expect(ends.has(batchIdSourceFrom("second")().slice(10))).toBe(false);
});

test("the ids of a batch of 500 differ in their first two characters", () => {
  const newId = batchIdSourceFrom("first");
  expect(new Set(Array.from({ length: 500 }, () => newId().slice(0, 2))).size).toBe(500);
});

test("any id can be rebuilt from any other and the step between them", () => {
  const newId = idSourceFrom("seed");
  const ids = ["0".repeat(25), "z".repeat(25), ...Array.from({ length: 20 }, () => newId())];
  for (const previous of ["", ...ids])
    expect(ids.map((id) => idAfterStep(previous, stepBetweenIds(previous, id)))).toEqual(ids);
});
