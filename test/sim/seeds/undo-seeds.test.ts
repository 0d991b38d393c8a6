// Runs the simulation of undone updates with three seeds: bad releases are rolled back with their data among faults.

import { expect, test } from "vitest";
import { violationsOf } from "../seeds.ts";

test("among faults, a rollback with data brings back the old release on its old data, and keeps the newer writes", () => {
  expect(violationsOf(1, 3, "undo")).toEqual([]);
});
