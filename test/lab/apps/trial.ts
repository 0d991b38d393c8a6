// Takes applications through a deployment, an update and a restart, then reboots and crashes their hosts, and backs them
// up. It asks them for their data after each step. They share the hosts and the faults. One that fails is removed, and the
// others go on.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { type Application, APPLICATIONS } from "./applications.ts";
import { backUpUnderWrites } from "./backups.ts";
import { pushImages } from "./images.ts";
import type { Platform } from "./platforms.ts";
import { eventually, Project, PROJECTS } from "./project.ts";

/** All projects, or those that the variable APPS lists. */
export const CHOSEN: readonly string[] = process.env["APPS"]?.split(",") ?? readdirSync(PROJECTS).sort();
export const TRIAL_MS = 3_600_000;
/** More deployments at once would starve the health checks on a small machine. */
const AT_ONCE = 8;

/** For each application that was tried, `works` or what went wrong. */
export type Results = Readonly<Record<string, string>>;

type Entry = { readonly app: Application; readonly project: Project; readonly words: string[]; failure?: string };

async function question({ app, project, words }: Entry, step: string, mayWait: boolean): Promise<void> {
  const attempt = mayWait ? eventually : (action: () => Promise<unknown>): Promise<unknown> => action();
  if (step === "deploy") await attempt(async () => await app.install?.(project));
  await attempt(() => app.ask(project, words));
  const { store } = app;
  if (store === undefined) return;
  words.push(step);
  await attempt(async () => {
    await store(project, step);
    await app.ask(project, words);
  });
}

async function takeStep(entry: Entry, step: string, action: () => Promise<unknown>): Promise<void> {
  if (entry.failure !== undefined) return;
  const { project } = entry;
  try {
    await action();
    project.log(`passed: ${step}`);
  } catch (error) {
    entry.failure = `${step}: ${String(error)} (see ${project.logPath})`;
    project.log(`failed: ${entry.failure}`);
    for (const verb of ["tasks", "logs", "status", "remove"] as const) await project.run(verb);
  }
}

async function changeAsTold({ app: { change }, project }: Entry): Promise<void> {
  if (change === undefined || project.platform.name !== "davit") return;
  const { stdout, stderr } = await project.run("deploy");
  expect(stdout + stderr).toMatch(change.told);
  for (const [before, after] of change.edits) project.edit("compose.yaml", before, after);
}

async function expectStartedSince(project: Project, sinceMs: number): Promise<void> {
  for (const container of await project.containers())
    expect(await project.startedAtMs(container), `the start of ${container.service}`).toBeGreaterThan(sinceMs);
}

async function runCommands(entry: Entry): Promise<void> {
  const { app, project } = entry;
  // When a command of davit succeeds, the first request must too. Compose does not promise that.
  const mayWait = project.platform.name === "compose" || app.findsPeersLate === true;
  await takeStep(entry, "deploy", async () => {
    await app.beforeDeploy?.(project);
    await changeAsTold(entry);
    await project.deploy(1);
    await question(entry, "deploy", mayWait);
    await app.afterDeploy?.(project);
  });
  await takeStep(entry, "update", async () => {
    const sinceMs = Date.now();
    await project.deploy(2);
    await question(entry, "update", mayWait);
    if (app.hasOneVersion !== true) await expectStartedSince(project, sinceMs);
  });
  await takeStep(entry, "restart", async () => {
    const sinceMs = Date.now();
    await project.must("restart");
    await question(entry, "restart", mayWait);
    await expectStartedSince(project, sinceMs);
  });
}

async function questionAfterFault(entries: readonly Entry[], step: string): Promise<void> {
  const steps = entries.map((entry) =>
    takeStep(entry, step, async () => {
      const { platform, name } = entry.project;
      await eventually(async () => expect(await platform.unsettled(name)).toEqual([]));
      await question(entry, step, true);
    }),
  );
  await Promise.all(steps);
}

/** Each host takes its turn, so each container meets each fault, wherever it moves. */
async function runFaults({ lab, hosts, untilLost }: Platform, entries: readonly Entry[]): Promise<void> {
  for (const host of hosts) {
    await lab.stop(host);
    await lab.start(host);
    await lab.wait(host);
    await questionAfterFault(entries, `reboot-${host}`);
  }
  for (const host of hosts) {
    await lab.crash(host);
    await untilLost(host);
    await lab.start(host);
    await lab.wait(host);
    await questionAfterFault(entries, `crash-${host}`);
  }
}

async function runBackups({ coordinator }: Platform, entries: readonly Entry[]): Promise<void> {
  if (coordinator === undefined) return;
  for (const entry of entries) {
    const { app, project, words } = entry;
    await takeStep(entry, "backup", async () => {
      await backUpUnderWrites(project, coordinator, async () => {
        const word = `backup-${words.length}`;
        await app.store?.(project, word);
        words.push(word);
      });
      await app.ask(project, words);
    });
  }
}

/** Takes the platform down at the end. */
export async function runTrial(platform: Platform, names: readonly string[]): Promise<Results> {
  try {
    await pushImages(
      platform.lab,
      names.map((name) => readFileSync(join(PROJECTS, name, "compose.yaml"), "utf8")).join(),
    );
    const entries = Object.entries(APPLICATIONS)
      .filter(([name]) => names.includes(name))
      .map(([name, app]): Entry => ({ app, project: new Project(platform, name), words: [] }));
    const queue = entries.values();
    const workers = Array.from({ length: AT_ONCE }, async () => {
      for (const entry of queue) await runCommands(entry);
    });
    await Promise.all(workers);
    await runFaults(platform, entries);
    await runBackups(platform, entries);
    return Object.fromEntries(entries.map(({ project, failure }) => [project.name, failure ?? "works"]));
  } finally {
    await platform.down();
  }
}
