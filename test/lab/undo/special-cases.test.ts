// Covers the updates that get no backup, the undos that are refused, host folders, `davit run`, and the way back to the
// newer data. Each test has a stack of its own.

import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { type Cluster, joinNodes, waitUntil } from "../harness/cluster.ts";
import { fillDisk, freeDisk } from "../harness/host-disk.ts";
import { testLab } from "../harness/lab.ts";
import { type Application, notes } from "./applications.ts";
import { startClusterWithServer, turnOnBackups } from "./backed-up-cluster.ts";
import { Deployment, UNDO } from "./deployment.ts";
import { Witness } from "./witness.ts";
import { missingFrom } from "./written-site.ts";

/** davit waits 60 s for a silent repository. The rest is for a busy machine. */
const LONGEST_SILENCE_MS = 80_000;

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startClusterWithServer(lab, 1);
  await lab.add("n2", "ready", { disk: "3G" });
  await joinNodes(lab, cluster.coordinator, ["n2"]);
  await turnOnBackups(cluster);
});
afterAll(() => cluster.down());

async function start(name: string, application: Application = notes()): Promise<Deployment> {
  const site = await Deployment.start(cluster, name, application);
  onTestFinished(() => site.remove());
  return site;
}

/** The command fails for this reason, and the same containers still run. */
async function expectRefusal(site: Deployment, reason: RegExp, line = UNDO): Promise<void> {
  const running = async (): Promise<readonly string[]> => {
    const lists = await Promise.all(["n1", "n2"].map((node) => lab.containers(node, `davit.stack=${site.name}`)));
    return lists.flatMap((list) => list.map(({ Id }) => Id)).toSorted();
  };
  const before = await running();
  const { exitCode, output } = await site.type(line);
  expect(exitCode, output).not.toBe(0);
  expect(output).toMatch(reason);
  expect(await running()).toEqual(before);
}

test("the printed command line brings back the newer version with the newer data", async () => {
  const witness = new Witness();
  await witness.listen(lab);
  onTestFinished(() => witness.close());
  const site = await start("return", notes({ hasFiles: true, witness: witness.address }));
  let output = "";
  const old = await site.expectUndo(undefined, async () => (output = await site.succeed(UNDO)));
  const line = /^to return to the newer data, run: (.*)$/m.exec(output)?.[1] ?? expect.fail(output);
  await witness.expectNoMixture(2, () => site.succeed(line));
  const current = await site.read();
  expect(current.version).toBe(2);
  expect(missingFrom(current, old.rows)).toEqual([]);
  // The backup before that deployment has the newer data, so it is not the one to return to.
  await witness.expectNoMixture(1, () => site.succeed(UNDO));
  expect((await site.read()).rows).toContain(0);
});

test("a dry run changes nothing, and a script needs --yes", async () => {
  const site = await start("consent");
  await site.expectUndo(
    async () => {
      await site.updateWithBackup();
      await site.succeed("davit rollback --data --dry-run");
      await expectRefusal(site, /--yes/, "davit rollback --data");
      await site.application.untilDamaged(site);
    },
    () => site.succeed("cd / && davit stack rollback consent --data --yes"),
  );
});

test("--no-backup makes no backup, and the undo is then refused instead of using an earlier one", async () => {
  const site = await start("skipped");
  await site.expectUndo();
  expect(await site.update("davit deploy --no-backup")).not.toContain("backing up");
  await expectRefusal(site, /not backed up before its update/);
});

test("a script waits at most about a minute for a silent repository, and then deploys only with --no-backup", async () => {
  const site = await start("silent");
  site.application.writeProject(site, 2);
  await lab.cut("nas", "all");
  onTestFinished(async () => {
    await lab.heal();
  });
  const startedMs = performance.now();
  const { exitCode, output } = await site.type("davit deploy --detach");
  const tookMs = performance.now() - startedMs;
  expect([exitCode, output, (await site.read()).version]).toEqual([4, expect.stringContaining("without a backup"), 1]);
  expect(tookMs).toBeLessThan(LONGEST_SILENCE_MS);
  await site.succeed("davit deploy --detach --no-backup");
  await waitUntil("version 2 answers", 60_000, async () => (await site.read()).version === 2);
  await lab.heal();
  await expectRefusal(site, /not backed up before its update/);
});

test("an undo is refused while a node with data is away, and works when it is back", async () => {
  const site = await start("away", notes({ hasFiles: true }));
  onTestFinished(async () => {
    await lab.heal();
  });
  await site.expectUndo(async () => {
    await site.updateWithBackup();
    await lab.cut("n2", "all");
    await waitUntil("n2 is away", 60_000, async () =>
      (await cluster.coordinator.get<readonly NodeView[]>("/v1/nodes")).some(({ presence }) => presence !== "ready"),
    );
    await expectRefusal(site, /n2/);
    await lab.heal();
    await cluster.coordinator.untilConnected();
  });
});

test("an undo is refused on a full disk, and works when there is space again", async () => {
  const site = await start("full", notes({ hasFiles: true }));
  onTestFinished(() => freeDisk(lab, "n2"));
  await site.expectUndo(async () => {
    await site.updateWithBackup();
    await fillDisk(lab, "n2");
    await expectRefusal(site, /space|disk/);
    await freeDisk(lab, "n2");
  });
});

test("a host's folder goes back only with --include", async () => {
  await lab.on("n1", "mkdir /srv/notes");
  const site = await start("folder", notes({ hostFolder: "/srv/notes", hasFiles: true }));
  await site.expectUndo(
    async () => {
      await site.updateWithBackup();
      await expectRefusal(site, /--include \/srv\/notes/);
      await site.application.untilDamaged(site);
    },
    () => site.succeed(`${UNDO} --include /srv/notes`),
  );
});

test("`run` with another image backs up first, and what it did can be undone", async () => {
  const site = await start("once");
  const line = `davit run web python3 -c "import sqlite3; sqlite3.connect('/data/notes.db', 60, isolation_level=None).execute('DELETE FROM notes WHERE id < 10')"`;
  expect(await site.succeed("davit run web true")).not.toContain("backing up");
  await site.expectUndo(async () => {
    site.application.writeProject(site, 2);
    expect(await site.succeed(line)).toContain("backing up once before its update");
    expect((await site.read()).rows).not.toContain(0);
  });
});

test("an undo works again after the newer data was put back under the earlier version", async () => {
  const site = await start("again");
  await site.updateWithBackup();
  const output = await site.succeed(UNDO);
  site.application.writeProject(site, 1);
  await site.succeed(/^to return to the newer data, run: (.*)$/m.exec(output)?.[1] ?? expect.fail(output));
  expect(await site.read()).toMatchObject({ version: 1, rows: [] });
  await site.succeed(UNDO);
  expect((await site.read()).rows).toContain(0);
});

test("--snapshot returns to the backup before a later attempt, with the writes in between", async () => {
  const site = await start("later");
  await site.updateWithBackup();
  await site.succeed("davit rollback");
  await site.application.write(site, 1);
  await site.updateWithBackup();
  const plan = await site.succeed(`${UNDO} --dry-run`);
  await site.succeed(`${UNDO} ${/--snapshot \w+/.exec(plan)?.[0] ?? expect.fail(plan)}`);
  expect(await site.read()).toMatchObject({ version: 1, rows: [1] });
});

test("the backup before an update outlasts `down` and the nightly run", async () => {
  const site = await start("removed");
  await site.updateWithBackup();
  site.application.writeProject(site, 1);
  await site.succeed("davit down && davit backup && davit deploy");
  const [before, nightly] = await cluster.coordinator.get<readonly { id: string }[]>(
    "/v1/volumes/removed_data/snapshots",
  );
  expect(nightly).toBeDefined();
  await site.succeed(`davit volume restore removed_data --snapshot ${before?.id} --yes`);
  await waitUntil("the rows are back", 60_000, async () => (await site.read().catch(() => undefined))?.rows[0] === 0);
});

test("a restore of the newest backup takes the one before an update", async () => {
  const site = await start("newest");
  await site.succeed("davit backup");
  await site.application.write(site, 10);
  await site.updateWithBackup();
  await site.succeed("davit rollback && davit volume restore newest_data --yes");
  await waitUntil("the site answers", 60_000, () => site.read().then(Boolean, () => false));
  expect((await site.read()).rows).toHaveLength(11);
});
