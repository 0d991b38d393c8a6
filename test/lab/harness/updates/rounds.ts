// Tests that visitors lose no request while a plain Compose file is updated, fails and moves. Each round has some
// updates, one version that crashes and one move.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../cluster.ts";
import { testLab } from "../lab.ts";
import { pushNotes, Site } from "./site.ts";

export function testRounds(rounds: number, updatesPerRound: number): void {
  let cluster: Cluster;
  beforeAll(async () => {
    cluster = await startCluster({ lab: testLab(), nodes: 3, newer: 1 });
    await pushNotes(cluster.lab);
  });
  afterAll(() => cluster.down());

  async function runRounds(site: Site, plan: string) {
    await site.use("v0").must("davit deploy --no-wait-monitor");
    const visits = await site.visitDuring(async () => {
      for (let update = 1; update <= rounds * updatesPerRound; update++) {
        expect(await site.use(`v${update % 2}`).must("davit deploy --no-wait-monitor")).toContain(plan);
        if (update % updatesPerRound === 0) {
          const { exitCode, stderr } = await site.use("crashes").run("davit deploy");
          expect([exitCode, stderr]).toEqual([6, expect.stringContaining("rolled back")]);
          await site.move();
        }
        expect((await site.ask()).body).toBe(`"v${update % 2}"`);
      }
    });
    process.stdout.write(
      `${site.name}: ${visits.failures.length} of ${visits.count} failed, longest ${visits.longestMs} ms\n`,
    );
    expect(visits.failures).toEqual([]);
    return visits;
  }

  const timeout = 300_000 * rounds;
  test("an Express application without data answers every request, and none is held", { timeout }, async () => {
    const site = new Site(cluster, "plain", false);
    await runRounds(site, "the new task starts first");
    expect(await site.heldCount()).toBe(0);
  });

  test("a SQLite server with an exclusive lock answers every request, and has each row once", { timeout }, async () => {
    const site = new Site(cluster, "notes", true);
    const { posted } = await runRounds(site, "the old task stops first, and requests wait: it can write to /data");
    expect(JSON.parse((await site.ask("/notes")).body)).toEqual(posted);
    expect(await site.heldCount()).toBeGreaterThan(0);
  });
}
