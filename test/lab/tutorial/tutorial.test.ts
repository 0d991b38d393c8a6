// Runs the tutorial on three bare hosts.

import { expect, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser } from "../harness/laptop.ts";
import { followTutorial, HOSTS } from "./follow-tutorial.ts";

const lab = testLab();

async function start() {
  await lab.up(HOSTS.length, "bare");
  for (const host of HOSTS) await allowOnlySudoUser(lab, host);
  return HOSTS.map((host) => lab.ip(host));
}

test("every command of the tutorial succeeds on three hosts, and prints what the tutorial shows", async () => {
  expect(await followTutorial(lab, { start })).toContain("The cluster is ready");
});
