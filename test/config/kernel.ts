// Virtual machines with Debian's own kernel, in software emulation. Each test builds on the previous one.

import { defineConfig } from "vitest/config";
import lab from "./lab.ts";

export default defineConfig({
  ...lab,
  test: {
    ...lab.test,
    include: ["test/lab/kernel/*.test.ts"],
    globalSetup: ["test/lab/kernel/global-setup.ts"],
    // Each emulated host needs a whole core.
    maxWorkers: 1,
    bail: 1,
    testTimeout: 3_600_000,
    hookTimeout: 3_600_000,
  },
});
