// Compares davit with a real Swarm on virtual hosts. Each file needs the hosts for itself, so they run one at a time.

import { defineConfig } from "vitest/config";
import lab from "./lab.ts";

export default defineConfig({
  ...lab,
  test: { ...lab.test, include: ["test/lab/swarm/*.test.ts"], maxWorkers: 1, testTimeout: 900_000 },
});
