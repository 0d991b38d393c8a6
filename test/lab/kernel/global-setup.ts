// Prepares the tests on virtual machines as for the other lab tests, and also builds the binary for arm64.

import type { TestProject } from "vitest/node";
import { buildBinary, setup as setUpLabs } from "../harness/global-setup.ts";

export async function setup(project: TestProject): Promise<() => Promise<void>> {
  await buildBinary("linux-arm64");
  return await setUpLabs(project);
}
