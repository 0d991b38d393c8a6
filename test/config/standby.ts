// Every failure of a coordinator with a standby, on real hosts. The files measure outages, so they run one at a time.
// An upgrade compresses and sends the binary several times, which takes minutes on a busy machine.

import { defineConfig } from "vitest/config";
import { filesOfConfig } from "../../scripts/test/parts.ts";
import lab from "./lab.ts";

export default defineConfig({
  ...lab,
  test: { ...lab.test, include: filesOfConfig("standby"), maxWorkers: 1, testTimeout: 900_000 },
});
