// Tests the state of a cluster that is rebuilt from its backup, from the index to the end of the rebuild.

import { describe, expect, test } from "vitest";
import { changeBackup, requestBackup } from "#core/commands/backups/cluster-settings.ts";
import { backupReadiness, nextDueMs, startDueBackups } from "#core/commands/backups/due-backups.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import { referenceOf } from "#core/model/services/image.ts";
import { prepareRebuild } from "#core/restore/rebuild/prepare.ts";
import { dismissRebuild, recordItem } from "#core/restore/rebuild/steps.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";

const ONE_HOST = { n1: "h1", n2: "h1" };
const SWAPPED = { n1: "h2", n2: "h1" };
const SERVICES = { db: on("n1", "db:/db"), files: on("n2", "/srv/files:/files"), web: {} };

function shop(): BackedUpCluster {
  return new BackedUpCluster().compose("shop", SERVICES).compose("wiki", { web: {} });
}

function running(cluster: BackedUpCluster): readonly string[] {
  return [...cluster.state.service.values()]
    .flatMap(({ name }) => (cluster.nodesOf(name).length > 0 ? name : []))
    .sort();
}

function change(cluster: BackedUpCluster, kind: "node" | "service", name: string, fields: object): void {
  const records: Map<string, { readonly id: string; readonly name: string }> = cluster.state[kind];
  for (const record of records.values()) if (record.name === name) records.set(record.id, { ...record, ...fields });
}

test("a state that is not from an index is refused", () => {
  expect(() => shop().backUp().apply(prepareRebuild(0))).toThrow("not from a backup of the whole cluster");
});

test("the rebuilt state has no address of an old host, also not of an edge node", () => {
  const cluster = shop();
  cluster.edgeNode("pi", "home");
  const text = (): string => JSON.stringify(Object.values(cluster.state).map((records) => [...records.values()]));
  expect(text()).toContain('"10.0.0.');
  cluster.loseAllHosts();
  expect(text()).not.toContain("10.0.0.");
  expect([cluster.state.node.size, cluster.rebuild.notes]).toEqual([0, ["these edge nodes must be added again: pi"]]);
});

describe("placement", () => {
  test("nothing starts before the new hosts are assigned, and no service of a stack before all its data is back", () => {
    const cluster = shop().loseAllHosts();
    cluster.node("h1");
    cluster.run(10_000);
    expect(running(cluster)).toEqual([]);
    expect(running(cluster.moveTo(ONE_HOST).restoreAllBut("/srv/files"))).toEqual(["wiki_web"]);
    expect(running(cluster.restoreAllBut())).toEqual(["shop_db", "shop_files", "shop_web", "wiki_web"]);
  });

  test("a service starts after its dependency is healthy, or has failed", () => {
    const app = { depends_on: { db: { condition: "service_healthy" } } };
    for (const [isBroken, isUpdated] of [
      [false, false],
      [true, false],
      [false, true],
    ]) {
      const db = { image: "db:v1" };
      const cluster = new BackedUpCluster().compose("shop", { db, app });
      if (isUpdated) cluster.compose("shop", { db, app: { ...app, image: "web:v2" } });
      cluster.loseAllHosts();
      if (isBroken) cluster.broken.add("db:v1");
      cluster.run(500);
      cluster.moveTo(ONE_HOST).planUntilIdle();
      const [task] = cluster.live(resolveService(cluster.state, "shop_app").id);
      expect(task).toMatchObject({ waitsFor: "service" });
      expect(task?.nodeId).toBeUndefined();
      cluster.run(30_000);
      expect(running(cluster)).toContain("shop_app");
    }
  });

  test("only its own service waits for a place with other files, and a repeat tries that place again", () => {
    const cluster = shop().loseAllHosts().moveTo(ONE_HOST);
    cluster.apply(recordItem(cluster.item("/srv/files"), { state: "occupied", reason: "it has files" }));
    expect(running(cluster.restoreAllBut())).toEqual(["shop_db", "shop_web", "wiki_web"]);
    expect(cluster.moveTo(ONE_HOST).rebuild.items.map(({ state, reason }) => reason ?? state)).toEqual([
      "restored",
      "pending",
    ]);
  });

  test("a service whose data has no backup waits, but one whose data is excluded starts empty", () => {
    const cluster = shop().compose("blog", { db: on("n1", "db:/db"), web: {} });
    cluster.repository.failures.set("blog", "no space");
    cluster.loseAllHosts({ exclude: ["shop_db"] }).moveTo(ONE_HOST);
    expect(cluster.item("blog_db")).toMatchObject({ state: "left_out", reason: "no backup of it has succeeded" });
    expect(cluster.rebuild.notes).toEqual(["shop_db starts empty: it is excluded"]);
    expect(running(cluster.restoreAllBut())).toEqual(["blog_web", "shop_db", "shop_files", "shop_web", "wiki_web"]);
  });

  test.each([
    ["a volume", { volumes: ["a:/a"] }, {}],
    ["a host folder", { volumes: ["/srv/a:/a"] }, {}],
    ["an image's volume", { image: "stateful:1" }, {}],
    ["a bound volume", { volumes: ["a:/a"] }, { a: { driver_opts: { type: "none", o: "bind", device: "/srv/a" } } }],
    [
      "a host folder and a pattern of host names",
      { volumes: ["/srv/a:/a"], deploy: { placement: { constraints: ["node.hostname == n*"] } } },
      {},
    ],
  ])("a service with %s follows its data to the successor of its node", (_kind, keys, declared) => {
    for (const successors of [SWAPPED, { n1: "h1", n2: "h2" }]) {
      const cluster = new BackedUpCluster().compose("shop", { app: keys }, declared);
      const [old] = cluster.nodesOf("shop_app");
      cluster.loseAllHosts().moveTo(successors).restoreAllBut();
      expect(cluster.nodesOf("shop_app")).toEqual([old === "n1" ? successors.n1 : successors.n2]);
    }
  });

  test("a service that only reads a folder follows the writer, which a constraint keeps on a former name", () => {
    const cluster = new BackedUpCluster().compose("shop", { writer: on("n1", "/srv/a:/a") });
    cluster.compose("shop", { writer: on("n1", "/srv/a:/a"), reader: { volumes: ["/srv/a:/a:ro"], scale: 2 } });
    expect(cluster.nodesOf("shop_reader")).toEqual(["n1", "n1"]);
    expect(cluster.loseAllHosts().moveTo(SWAPPED).restoreAllBut().nodesOf("shop_reader")).toEqual(["h2", "h2"]);
  });

  test("a constraint that excludes an old node excludes its successor, unless that replaces another node too", () => {
    const app = { deploy: { replicas: 2, placement: { constraints: ["node.hostname != n1"] } } };
    const placesOn = (successors: Record<string, string>) =>
      new BackedUpCluster()
        .compose("shop", { app })
        .loseAllHosts()
        .moveTo(successors)
        .restoreAllBut()
        .nodesOf("shop_app");
    expect([placesOn(SWAPPED), placesOn(ONE_HOST)]).toEqual([
      ["h1", "h1"],
      ["h1", "h1"],
    ]);
  });

  test("constraints on old names and labels hold on the successors, also after a second rebuild", () => {
    const cluster = new BackedUpCluster();
    change(cluster, "node", "n2", { labels: { disk: "ssd" } });
    const labelled = { deploy: { placement: { constraints: ["node.labels.disk == ssd"] } } };
    cluster.compose("shop", { named: on("n1"), labelled });
    const places = (): readonly string[] => ["shop_named", "shop_labelled"].flatMap((name) => cluster.nodesOf(name));
    cluster.loseAllHosts().moveTo(SWAPPED).restoreAllBut();
    expect(places()).toEqual(["h2", "h1"]);
    cluster.loseAllHosts().moveTo({ h1: "g1", h2: "g2" }).restoreAllBut();
    expect(places()).toEqual(["g2", "g1"]);
  });
});

test("a stack whose last backup has failed returns with the version that wrote its earlier one", () => {
  const cluster = shop().backUp();
  cluster.compose("shop", { ...SERVICES, db: { ...SERVICES.db, image: "web:v2" } });
  cluster.repository.failures.set("shop", "no space");
  const { state, rebuild } = cluster.loseAllHosts();
  expect(specOf(state, resolveService(state, "shop_db")).template.container.image).toBe("web:v1");
  expect(rebuild.notes).toEqual([
    "shop_db returns to version 1, which ran when its stack was last backed up",
    "shop returns from an earlier backup, because its last one failed: no space",
  ]);
});

describe("a database that the last backup has read live", () => {
  const DAY_MS = 86_400_000;

  function rebuiltAfterLiveBackups(cluster: BackedUpCluster): BackedUpCluster {
    cluster.repository.live.add("shop_db");
    cluster.nowMs += DAY_MS;
    cluster.backUp();
    cluster.nowMs += DAY_MS;
    return cluster.loseAllHosts();
  }

  function snapshotOf({ backup }: BackedUpCluster, name: string): string | undefined {
    return backup.stacks.flatMap(({ entry }) => entry?.data ?? []).find((data) => data.name === name)?.snapshot;
  }

  test("returns from its crash-consistent backup, beside the newest files, and a note names the live one", () => {
    const cluster = shop().backUp();
    const consistent = snapshotOf(cluster, "shop_db");
    rebuiltAfterLiveBackups(cluster);
    const live = snapshotOf(cluster, "shop_db");
    expect(cluster.item("shop_db").snapshot).toBe(consistent);
    expect(cluster.item("/srv/files").snapshot).toBe(snapshotOf(cluster, "/srv/files"));
    const note = cluster.rebuild.notes.at(-1);
    expect(note).toContain(`crash-consistent backup, ${consistent} of`);
    expect(note).toContain(`\`davit stack restore shop --snapshot ${live}\``);
    expect(note).not.toMatch(/updated since|unusable/);
  });

  test("keeps the newer code, and the note says so, and names the other data of its service", () => {
    const db = on("n1", "db:/db", "wal:/wal");
    const cluster = new BackedUpCluster().compose("shop", { db, web: {} }).backUp();
    rebuiltAfterLiveBackups(cluster.compose("shop", { db, web: { image: "web:v2" } }));
    expect(specOf(cluster.state, resolveService(cluster.state, "shop_web")).template.container.image).toContain("v2");
    expect(cluster.rebuild.notes.join()).toMatch(/shop has been updated since.*a part of it is in shop_wal,/);
  });

  test("is named with the restore of its volume if its service has no stack", () => {
    const cluster = shop().backUp();
    change(cluster, "service", "shop_db", { stack: undefined });
    expect(rebuiltAfterLiveBackups(cluster).rebuild.notes.join()).toContain("`davit volume restore shop_db --snapshot");
  });

  test("returns from the live backup if it has no other", () => {
    const cluster = rebuiltAfterLiveBackups(shop());
    expect(cluster.item("shop_db").snapshot).toBe(snapshotOf(cluster, "shop_db"));
    expect(cluster.rebuild.notes).toEqual([expect.stringContaining("database may be damaged")]);
  });
});

test("the stored image that a service runs is saved, and its stack waits for it", () => {
  const cluster = shop();
  const [used = "", unused = ""] = ["a", "b"].map((digit) => referenceOf("app:1", `sha256:${digit.repeat(64)}`));
  for (const reference of [used, unused]) {
    const content = { config: { digest: "", sizeBytes: 7 }, layers: [], platform: "linux/amd64", digest: "" };
    cluster.state.image.set(reference, {
      ...content,
      id: reference,
      name: "app",
      reference,
      isTagged: true,
      pushedAtMs: 0,
    });
  }
  cluster.compose("wiki", { web: { image: used } });
  cluster.loseAllHosts().moveTo(ONE_HOST);
  expect(cluster.backup.images.map(({ reference }) => reference)).toEqual([used]);
  const { name = "", ...item } = cluster.rebuild.items.find(({ kind }) => kind === "image") ?? {};
  expect(item).toMatchObject({ source: used, stacks: ["wiki"], bytes: 7 });
  expect(running(cluster.restoreAllBut(name))).not.toContain("wiki_web");
  expect(running(cluster.restoreAllBut())).toContain("wiki_web");
});

describe("a rehearsal", () => {
  test("starts nothing, until a repeat confirms that the old hosts are off. What was stopped before stays so", () => {
    const cluster = shop();
    change(cluster, "service", "wiki_web", { stopped: true });
    expect(running(cluster.loseAllHosts().moveTo(ONE_HOST, false).restoreAllBut())).toEqual([]);
    expect(running(cluster.moveTo(ONE_HOST, false).restoreAllBut())).toEqual([]);
    expect(running(cluster.moveTo(ONE_HOST, true).restoreAllBut())).toEqual(["shop_db", "shop_files", "shop_web"]);
    expect(cluster.moveTo(ONE_HOST, false).rebuild.isRehearsal).toBeUndefined();
  });

  test("starts no scheduled job", () => {
    const cluster = new BackedUpCluster().compose("shop", { mail: { "x-davit": { schedule: "* * * * *" } } });
    cluster.loseAllHosts().moveTo(ONE_HOST, false).restoreAllBut().run(130_000);
    expect([...cluster.state.task.values()].filter(({ nodeId }) => nodeId === "h1")).toEqual([]);
  });

  test("neither makes nor changes the backups of the cluster until it is dismissed", () => {
    const cluster = shop().loseAllHosts().moveTo(ONE_HOST, false).restoreAllBut();
    for (const command of [requestBackup(true), changeBackup({})])
      expect(() => cluster.apply(command)).toThrow("this cluster is a rehearsal");
    expect(cluster.apply(dismissRebuild())).toEqual([]);
    expect(cluster.apply(requestBackup(false)).run).toBeDefined();
  });

  test("makes neither a scheduled nor a requested backup of a volume", () => {
    const db = { "x-davit": { backup: { repository: "/mnt/own", schedule: "* * * * *" } } };
    const cluster = new BackedUpCluster().compose("shop", SERVICES, { db });
    cluster.loseAllHosts().moveTo(ONE_HOST, false).restoreAllBut();
    const dueRun = () => {
      for (let pass = 0; pass < 2; pass++) {
        cluster.nowMs += 120_000;
        cluster.apply((state, context) => startDueBackups({ ...context, worldOf: () => cluster.world() })(state));
      }
      return [...cluster.state.volumeBackup.values()].find(({ run }) => run !== undefined);
    };
    expect([dueRun(), nextDueMs(cluster.state, cluster.nowMs)]).toEqual([undefined, Infinity]);
    const rehearsal = { ...cluster.state, cluster: new Map(cluster.state.cluster) };
    cluster.apply(dismissRebuild());
    const record = dueRun() ?? expect.fail("no backup has started");
    const readiness = record.run && backupReadiness({ ...cluster.world(), state: rehearsal }, record, record.run);
    expect(readiness).toMatchObject({ kind: "fail", reason: expect.stringContaining("rehearsal") });
  });
});

test("a rebuild cannot be dismissed while data arrives, and otherwise names what has not come back", () => {
  const cluster = shop().loseAllHosts();
  expect(() => cluster.apply(dismissRebuild())).toThrow("its data is not back yet");
  cluster.moveTo(ONE_HOST).restoreAllBut("shop_db");
  expect(() => cluster.apply(dismissRebuild())).toThrow("its data is not back yet");
  cluster.apply(recordItem(cluster.item("shop_db"), { state: "pending", reason: "a pack is missing" }));
  expect(cluster.apply(dismissRebuild())).toEqual(["shop_db"]);
  cluster.run(10_000);
  expect(running(cluster)).toEqual(["shop_files", "shop_web", "wiki_web"]);
});

test("a late failure does not undo a restored item", () => {
  const cluster = shop().loseAllHosts().moveTo(ONE_HOST).restoreAllBut();
  cluster.apply(recordItem(cluster.item("shop_db"), { state: "pending", reason: "late" }));
  expect(cluster.item("shop_db").state).toBe("restored");
});
