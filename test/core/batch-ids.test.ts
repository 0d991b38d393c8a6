// Tests the ids that the scheduler gives to the tasks of one plan.

import { expect, test } from "vitest";
import { batchIdSourceFrom, isId } from "../../src/core/model/ids.ts";

test("the ids of one batch differ in their first ten characters, and share an end that another batch does not have", () => {
  const newId = batchIdSourceFrom("first");
  const ids = Array.from({ length: 5_000 }, () => newId());
  expect(ids.every(isId)).toBe(true);
  expect(new Set(ids.map((id) => id.slice(0, 10))).size).toBe(5_000);
  const ends = new Set(ids.map((id) => id.slice(10)));
  expect(ends.size).toBe(1);
  expect(ends.has(batchIdSourceFrom("second")().slice(10))).toBe(false);
});
