// Prepares the tests on virtual machines as for the other lab tests, and also builds the binary for arm64.

import { buildBinary, setup as setUpLabs } from "../global-setup.ts";

export async function setup(): Promise<() => Promise<void>> {
  await buildBinary("linux-arm64");
  return await setUpLabs();
}
