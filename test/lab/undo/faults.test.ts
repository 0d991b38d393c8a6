// Kills the coordinator or an agent in the backup, at each stage of an undo, and at random times. The data is on two
// nodes. Its tasks report the versions of their code and data 20 times a second, which shows any mixture.

import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type Cluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { notes } from "./applications.ts";
import { kill, STAGES, startClusterWithServer, turnOnBackups, VICTIMS } from "./backed-up-cluster.ts";
import { Deployment, UNDO } from "./deployment.ts";
import { Witness } from "./witness.ts";

/** A stage can pass between two polls. The round is then repeated. */
const MAX_ATTEMPTS = 3;
const POLL_MS = 5;
const TIMEOUT_MS = 900_000;

const lab = testLab();
const witness = new Witness();
let cluster: Cluster;
let site: Deployment;
/** How long an undo takes without a fault. */
let undoMs = 10_000;

beforeAll(async () => {
  cluster = await startClusterWithServer(lab);
  await witness.listen(lab);
  site = await Deployment.start(cluster, "notes", notes({ hasFiles: true, witness: witness.address }));
  await turnOnBackups(cluster);
}, TIMEOUT_MS);
afterAll(async () => {
  witness.close();
  await cluster.down();
});

/** Runs a round in which `disturb` runs beside the undo. If the command then fails, a repeat must finish the job. */
async function expectUndoDespite(disturb: (isRunning: () => boolean) => Promise<void>): Promise<void> {
  const undo = async (): Promise<void> => {
    let isRunning = true;
    const first = site.type(UNDO).finally(() => (isRunning = false));
    await disturb(() => isRunning);
    const { exitCode } = await first;
    await cluster.coordinator.untilConnected();
    if (exitCode !== 0) await site.succeed(UNDO);
  };
  await site.expectUndo(undefined, () => witness.expectNoMixture(1, undo));
}

test(
  "without a fault, no task runs on a mixture",
  () =>
    expectUndoDespite(async (isRunning) => {
      undoMs = await waitUntil("the undo ends", TIMEOUT_MS, () => !isRunning());
    }),
  TIMEOUT_MS,
);

test.each(STAGES.flatMap((stage) => VICTIMS.map((victim) => [victim, stage])))(
  "if %s is killed in the stage '%s', the undo ends, and no task runs on a mixture",
  async (victim, stage) => {
    const state = { isKilled: false };
    for (let attempt = 0; attempt < MAX_ATTEMPTS && !state.isKilled; attempt++)
      await expectUndoDespite(async (isRunning) => {
        while (isRunning() && (await site.undoState()).stage !== stage) await Bun.sleep(POLL_MS);
        state.isKilled = isRunning();
        if (state.isKilled) await kill(cluster, victim);
      });
    expect(state.isKilled, `the stage ${stage} was seen`).toBe(true);
  },
  TIMEOUT_MS,
);

test.each(VICTIMS)(
  "if %s is killed at a random time, the undo ends, and no task runs on a mixture",
  (victim) =>
    expectUndoDespite(async () => {
      const delayMs = Math.round(Math.random() * undoMs);
      await Bun.sleep(delayMs);
      console.log(`killing ${victim} after ${delayMs} ms, in the stage ${(await site.undoState()).stage}`);
      await kill(cluster, victim);
    }),
  TIMEOUT_MS,
);

test.each(VICTIMS.map((victim, at) => [victim, `killed${at}`]))(
  "if %s is killed during the backup, the update runs only after a backup, and can be undone",
  async (victim, name) => {
    const own = await Deployment.start(cluster, name, notes({ hasFiles: true }));
    onTestFinished(() => own.remove());
    own.application.writeProject(own, 2);
    const first = own.type("davit deploy");
    await waitUntil("the backup runs", 60_000, async () => {
      const { stage } = await cluster.coordinator.get<{ stage: string }>(`/v1/stacks/${name}/update-backup`);
      return stage === "running";
    });
    await kill(cluster, victim);
    const ended = await first;
    await cluster.coordinator.untilConnected();
    if (ended.exitCode !== 0) await own.succeed("davit deploy");
    await own.application.untilDamaged(own);
    const undo = await own.type(UNDO);
    const { version, rows, files } = await own.read();
    const result = { hasFailed: undo.exitCode !== 0, version, rows: rows.length, files: files.length };
    expect(result, undo.output).toEqual({ hasFailed: false, version: 1, rows: 10, files: 10 });
  },
  TIMEOUT_MS,
);
