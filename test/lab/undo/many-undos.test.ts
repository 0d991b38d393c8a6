// Deploys a bad version and undoes it with its data, 30 times under writes. The applications take turns, and each goes
// through every course of events. UNDO_ROUNDS lowers the number.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { Cluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { cache, notes, shop } from "./applications.ts";
import { startClusterWithServer, turnOnBackups } from "./backed-up-cluster.ts";
import { Deployment } from "./deployment.ts";

const ROUND_COUNT = Number(process.env["UNDO_ROUNDS"] ?? 30);
const APPLICATIONS = Object.entries({
  notes: notes(),
  shop: shop(),
  redis: cache(6380, true),
  "redis-in-image": cache(6381, false),
});

/** What the owner does after the first bad deployment. A plain rollback may fail, because it finds the newer data. */
const COURSES = Object.entries<readonly ("update" | "rollback")[]>({
  "deployed once": [],
  "deployed three times with plain rollbacks in between": ["rollback", "update", "rollback", "update"],
  "deployed three times in a row": ["update", "update"],
  "rolled back without its data": ["rollback"],
});

const ROUNDS = Array.from({ length: ROUND_COUNT }, (_, at) => {
  const [name = ""] = APPLICATIONS[at % APPLICATIONS.length] ?? [];
  const [course = "", steps = []] = COURSES[Math.floor(at / APPLICATIONS.length) % COURSES.length] ?? [];
  return [at + 1, name, course, steps] as const;
});

let cluster: Cluster;
const deployments = new Map<string, Deployment>();

beforeAll(async () => {
  cluster = await startClusterWithServer(testLab());
  for (const [name, application] of APPLICATIONS)
    deployments.set(name, await Deployment.start(cluster, name, application));
  await turnOnBackups(cluster);
}, 900_000);
afterAll(() => cluster.down());

test.each(ROUNDS)(
  "round %i: %s works again and has lost no write, after its bad version was %s",
  async (_, name, _course, steps) => {
    const site = deployments.get(name) ?? expect.fail(name);
    await site.expectUndo(async () => {
      await site.updateWithBackup();
      for (const step of steps) await (step === "update" ? site.update() : site.type("davit rollback --yes"));
    });
  },
  900_000,
);
