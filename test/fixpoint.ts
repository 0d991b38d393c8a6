// Checks after each test that the planner reaches a steady state in every world that the test created, and that
// planning again changes nothing.

import { afterEach, expect } from "vitest";
import { WORLDS } from "./fakes/world-model.ts";

afterEach(() => {
  for (const world of WORLDS.splice(0)) {
    world.planUntilIdle();
    expect(world.plan(), "planning again changes nothing").toEqual([]);
  }
});
