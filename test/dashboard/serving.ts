// Runs `davit dashboard` inside the test process for the duration of one test.

import { expect, onTestFinished } from "vitest";
import { Harness, type HarnessOptions } from "#test/cli/harness.ts";

/** The timeout is so long that only a hang exceeds it, even on a busy machine. */
export const POLL_OPTIONS = { timeout: 30_000 };

export type RunningDashboard = { readonly cli: Harness; readonly link: () => string; readonly ended: Promise<number> };

export async function runDashboard(
  options: HarnessOptions,
  flags: readonly string[] = ["--no-open"],
): Promise<RunningDashboard> {
  const cli = new Harness(options);
  const ended = cli.run("dashboard", ...flags);
  onTestFinished(() => cli.interrupt());
  await expect.poll(() => cli.screen, POLL_OPTIONS).toContain("#login=");
  return { cli, ended, link: () => cli.stdout.trim().split("\n").at(-1) ?? "" };
}
