// Whole clusters over hours of simulated time take minutes of processor time: a suite of its own, so that the others stay quick.
// They have no time limit. They get only the CPU time that the lab leaves, and a limit cannot interrupt synchronous code anyway.

import { defineConfig } from "vitest/config";
import usual from "../../vitest.config.ts";

export default defineConfig({
  ...usual,
  test: {
    ...usual.test,
    include: ["test/sim/seeds/*.test.ts"],
    exclude: [],
    testTimeout: 0,
    teardownTimeout: 600_000,
  },
});
