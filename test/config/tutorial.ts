// The commands of docs/tutorial.md and docs/bad-days.md on virtual hosts. One test runs many of them, so it may take
// much longer than others.

import { defineConfig } from "vitest/config";
import lab from "./lab.ts";

export default defineConfig({
  ...lab,
  test: {
    ...lab.test,
    include: ["test/lab/tutorial/*.test.ts"],
    maxWorkers: 1,
    testTimeout: 3_600_000,
    hookTimeout: 1_200_000,
  },
});
