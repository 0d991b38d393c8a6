// Tests `davit stack snapshots` and `davit stack restore` against the real API, commands and planner.

import { describe, expect, test } from "vitest";
import { EXIT } from "#cli/base/exit-codes.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { dataRollbackOf } from "#core/facts/cluster/data-rollbacks.ts";
import { deploymentsOf } from "#core/facts/cluster/deployments.ts";
import { volumeByName } from "#core/model/world.ts";
import { mapCurrent } from "#core/volumes/copy-list.ts";
import { serve } from "#test/api/serving.ts";
import type { HarnessOptions } from "#test/cli/harness.ts";
import { localFolder } from "#test/cli/local-project.ts";
import { BackedUpCluster, on, shopServices } from "#test/fakes/backed-up-cluster.ts";
import { WaitingHarness } from "#test/remedies/owner.ts";

const RESTORE = "stack restore shop --yes";
const COPY = "stack restore staging --from-stack shop --yes";
const AFTER_MIGRATION = { depends_on: { migrate: { condition: "service_completed_successfully" } } };
const AS_JOB = { deploy: { mode: "replicated-job" } };

const withMigration =
  (keys: object = {}) =>
  (version: string) => ({
    ...shopServices(version, AFTER_MIGRATION),
    migrate: { image: `migrate:${version}`, restart: "no", depends_on: ["db"], ...keys },
  });

/** Deploys v1 of the shop, and backs it up. */
async function setUp(
  servicesOf: (version: string) => object = (version) => shopServices(version, on("n2", "/srv/shop:/files")),
) {
  const model = new BackedUpCluster();
  const { client, backend } = await serve({ model });
  const { cwd, write } = localFolder({});
  const nameOf = (serviceId: string) => model.state.service.get(serviceId)?.name ?? "";
  /** The services whose tasks have started, and the migrations that have completed, in that order. */
  const log: string[] = [];
  const [seen, migration] = [new Set<string>(), { exitCode: 0 }];
  const work = (): void => {
    model.repository.workOnRollbacks();
    const running = [...model.state.task.values()].filter(
      ({ id }) => model.state.taskStatus.get(id)?.state === "running",
    );
    const [fresh, earlier] = [running.filter(({ id }) => !seen.has(id)), running.filter(({ id }) => seen.has(id))];
    for (const { id, serviceId } of fresh) log.push(nameOf((seen.add(id), serviceId)));
    for (const { id } of earlier.filter(({ serviceId }) => nameOf(serviceId).endsWith("_migrate"))) {
      const { exitCode } = migration;
      model.status(id, { state: exitCode === 0 ? "complete" : "failed", exhausted: true, healthy: false, exitCode });
      log.push(`exit ${exitCode}`);
    }
  };
  const davit = async (line: string, options: HarnessOptions = {}) => {
    log.length = 0;
    const cli = new WaitingHarness(
      { client, cwd, nowMs: model.nowMs, ...options },
      async () => (work(), backend.run(1_000)),
    );
    const code = await cli.run(...line.split(" "));
    model.run(20_000, work);
    model.repository.createVolumes();
    return { code, said: cli.screen, asked: cli.asked };
  };
  const deploy = async (name: string, services: object, flags = "") => {
    const folder = name === "shop" ? { cwd, write } : localFolder({});
    for (const path of ["conf/app.ini", "uploads/README"]) folder.write(path, name);
    folder.write("compose.yaml", JSON.stringify({ name, services, volumes: { db: {}, files: {} } }));
    return await davit(`deploy${flags}`, { cwd: folder.cwd });
  };
  const update = async (version: string) =>
    expect(await deploy("shop", servicesOf(version))).toMatchObject({ code: 0 });
  await update("v1");
  model.backUp();
  const ids = async () => (await client("GET /v1/stacks/{name}/snapshots", { name: "shop" })).map(({ id }) => id);
  const record = (stack = "shop") => dataRollbackOf(model.state, stack);
  return { model, client, davit, deploy, update, ids, record, log, migration };
}

describe("davit stack snapshots", () => {
  test("each backup has one line and one ID, also that from before an update", async () => {
    const { davit, model, update, deploy } = await setUp();
    await deploy("blog", { db: on("n1", "db:/db") });
    await update("v2");
    model.backUp();
    model.repository.failures.set("shop", "the disk is full");
    model.backUp();
    const { code, said } = await davit("stack snapshots shop");
    expect([code, said.trim().split("\n").slice(1)]).toEqual([
      0,
      [
        expect.stringMatching(/^cc\d+ .* ago +8.0 KiB +1 +n2:\/srv\/shop, shop_db$/),
        expect.stringMatching(/ago \(before an update\) +8.0 KiB +1 /),
        expect.stringMatching(/ago +8.0 KiB +2 /),
      ],
    ]);
  });

  test("a removed stack keeps its list, and an unknown one has none", async () => {
    const { davit } = await setUp();
    expect((await davit("down -v --yes")).code).toBe(0);
    expect(await davit("stack snapshots shop")).toMatchObject({ code: 0, said: expect.stringContaining("shop_db") });
    expect(await davit("stack snapshots shoop")).toMatchObject({ code: EXIT.notFound });
    expect((await davit(RESTORE)).said).toContain("must be deployed again first");
  });
});

describe("davit stack restore", () => {
  test("it asks once with the date, exchanges all data, and changes no code", async () => {
    const { davit, model, record, log } = await setUp();
    const services = structuredClone([...model.state.service.values()]);
    const { code, said, asked } = await davit("stack restore shop", { answers: ["y"] });
    expect([code, asked]).toEqual([
      0,
      [expect.stringMatching(/Replace the data of shop with its backup of 1970-01-01 .* UTC \(.* ago\)/)],
    ]);
    expect(said).toMatch(/replaces shop_db, \/srv\/shop of n2/);
    expect(said).not.toMatch(/images|migration|Compose file/);
    expect(record()).toMatchObject({ stage: "done", items: [{ state: "swapped" }, { state: "swapped" }] });
    expect([[...model.state.service.values()], deploymentsOf(model.state, "shop").length]).toEqual([services, 1]);
    expect(log.toSorted()).toEqual(["shop_db", "shop_web"]);
  });

  test("the printed way back works", async () => {
    const { davit, model } = await setUp(withMigration());
    const [, way = ""] = /to return to the newer data.*?run: (.*)/.exec((await davit(RESTORE)).said) ?? [];
    for (const command of way.split(" && "))
      expect(await davit(command.replace("davit ", ""))).toMatchObject({ code: 0 });
    expect([way.includes("volume use"), model.nodesOf("shop_web").length]).toEqual([true, 1]);
  });

  test.each([
    ["a dry run", `${RESTORE} --dry-run`, {}, 0, "The backup cc"],
    ["the answer no", "stack restore shop", { answers: ["n"] }, EXIT.conflict, "nothing was changed"],
    ["a script without --yes", "stack restore shop", {}, EXIT.conflict, "--yes"],
    [
      "a mistyped ID",
      "stack restore shop --snapshot ffffffff",
      { answers: [] },
      EXIT.notFound,
      "shop has no backup ffffffff",
    ],
    ["an empty ID", `${RESTORE} --snapshot `, {}, EXIT.usage, "'' is not a backup ID"],
    ["an unknown source", `${RESTORE} --from-stack blog`, {}, EXIT.notFound, "there is no stack 'blog'"],
  ] as const)("%s changes nothing", async (_, line, options, code, text) => {
    const { davit, record, client } = await setUp();
    expect(await davit(line, options)).toMatchObject({ code, said: expect.stringContaining(text) });
    const { problems } = await client("GET /v1/status");
    expect([record(), problems.filter(({ kind }) => /restore|rollback/.test(kind))]).toEqual([undefined, []]);
  });

  test("the ID of any part chooses the whole backup, and a short one must be clear", async () => {
    const { davit, model, record } = await setUp();
    const first = model.backup.stacks[0]?.entry?.data.map(({ snapshot }) => snapshot) ?? [];
    model.backUp();
    expect((await davit(`${RESTORE} --snapshot cc00`)).said).toContain("several backups of shop begin with cc00");
    for (const id of first) {
      expect((await davit(`${RESTORE} --snapshot ${id}`)).code).toBe(0);
      expect(record()?.items.map(({ snapshot }) => snapshot)).toEqual(first);
    }
  });

  test("the ID of a stack's backup also chooses a volume's part of it", async () => {
    const { davit, model, ids } = await setUp();
    const [first] = await ids();
    const own = model.backup.stacks[0]?.entry?.data.find(({ name }) => name === "shop_db")?.snapshot;
    model.backUp();
    await davit(`volume restore shop_db --snapshot ${first} --yes --detach`);
    const runs = [...model.state.volumeBackup.values()].map(({ run }) => run);
    expect([first === own, runs]).toMatchObject([false, [{ kind: "restore", snapshot: own }]]);
  });

  test("after down -v, the printed command deletes the old data", async () => {
    const { davit, model } = await setUp((version) => shopServices(version));
    await davit(RESTORE);
    const { said } = await davit("down -v --yes --detach");
    const [, command = ""] = /to delete the old data too, run davit (.*)/.exec(said) ?? expect.fail(said);
    expect([said.includes("stack rm"), (await davit(`${command} --detach`)).code, model.state.volume.size]).toEqual([
      false,
      0,
      0,
    ]);
  });

  test("it prefers a crash-consistent backup, and names the newer live one", async () => {
    const { davit, model, ids, record } = await setUp();
    model.repository.live.add("shop_db");
    model.backUp();
    const [consistent, live] = await ids();
    const [, command = ""] = /shop_db live.*To take it anyway: davit (.*)/.exec((await davit(RESTORE)).said) ?? [];
    expect(record()?.backupId).toBe(consistent);
    expect((await davit(`${command} --yes`)).said).toContain("this backup has read shop_db live");
    expect(record()?.backupId).toBe(live);
  });

  test("data that the backup lacks is a danger to which no script agrees", async () => {
    const { davit, deploy, ids, record } = await setUp();
    const [first] = await ids();
    await deploy("shop", shopServices("v1", on("n2", "/srv/shop:/files", "files:/more")));
    const said = expect.stringContaining("shop_files: the backup lacks it");
    expect([await davit(`${RESTORE} --snapshot ${first}`), record()]).toMatchObject([
      { code: EXIT.conflict, said },
      undefined,
    ]);
  });

  test("a backup that cannot be fetched stops nothing", async () => {
    const { davit, model, log, client } = await setUp();
    await client("POST /v1/stacks/{name}/restore", { name: "shop", body: {} });
    expect((await client("POST /v1/stacks/{name}/restore", { name: "shop", body: {} })).isRepeated).toBe(true);
    model.repository.error = "the disk is full";
    expect([(await davit(RESTORE)).said, log]).toEqual([expect.stringContaining("the disk is full"), []]);
  });

  test("it is refused while the old version serves in the place of a failed one", async () => {
    const { davit, deploy, model } = await setUp((version) => shopServices(version));
    model.broken.add("web:v2");
    await deploy(
      "shop",
      shopServices("v2", { deploy: { update_config: { failure_action: "pause", order: "start-first" } } }),
    );
    expect((await davit(RESTORE)).said).toContain("the update of shop_web has not ended");
  });

  test("a rollback with data is still possible after it", async () => {
    const { davit, update } = await setUp((version) => shopServices(version));
    await update("v2");
    expect((await davit(RESTORE)).said).toContain("Other images wrote this data: web:v1.");
    expect(await davit("rollback --data --yes")).toMatchObject({
      code: 0,
      said: expect.stringContaining("returns to deployment 1"),
    });
  });
});

describe.each([
  ["a service", {}],
  ["a job", AS_JOB],
])("a migration that is %s", (_, keys) => {
  test("it runs again only on data that other images wrote, after the database and before the application", async () => {
    const { davit, update, log } = await setUp(withMigration(keys));
    expect([(await davit(RESTORE)).code, log.toSorted()]).toEqual([0, ["shop_db", "shop_web"]]);
    await update("v2");
    const { code, said } = await davit(RESTORE);
    expect([code, log], said).toEqual([0, ["shop_db", "shop_migrate", "exit 0", "shop_web"]]);
    expect(said).toMatch(/Other images wrote this data: migrate:v1, web:v1.*\n.*run again: shop_migrate/);
  });

  test("if it fails, the application stays stopped until another backup is restored", async () => {
    const { davit, update, migration, model, client, ids } = await setUp(withMigration(keys));
    await update("v2");
    model.backUp();
    const [first] = await ids();
    migration.exitCode = 1;
    const { code, said } = await davit(`${RESTORE} --snapshot ${first}`);
    model.run(90_000, model.repository.workOnRollbacks);
    expect([code, model.nodesOf("shop_web")], said).toEqual([EXIT.notConverged, []]);
    expect((await client("GET /v1/status")).problems).toContainEqual(
      expect.objectContaining({ summary: "has not completed on the restored data of shop" }),
    );
    migration.exitCode = 0;
    const next = await davit(RESTORE);
    expect([next.code, model.nodesOf("shop_web").length], next.said).toEqual([0, 1]);
  });

  test("if it fails, the printed way back starts the application again", async () => {
    const { davit, update, migration, model } = await setUp(withMigration(keys));
    await update("v2");
    migration.exitCode = 1;
    const [, way = ""] = /to return to the newer data.*?run: (.*)/.exec((await davit(RESTORE)).said) ?? [];
    migration.exitCode = 0;
    for (const command of way.split(" && ")) {
      const { code, said } = await davit(command.replace("davit ", ""));
      expect(code, said).toBe(0);
    }
    expect(model.nodesOf("shop_web")).toHaveLength(1);
  });

  test("in a copy, it runs with davit start, before the application", async () => {
    const { davit, deploy, log } = await setUp(withMigration(keys));
    await deploy("staging", withMigration(keys)("v2"));
    expect([await davit(COPY), log]).toMatchObject([{ code: 0 }, []]);
    expect([await davit("start -p staging"), log]).toMatchObject([
      { code: 0 },
      ["staging_db", "staging_migrate", "exit 0", "staging_web"],
    ]);
  });
});

describe("folders of the project", () => {
  const services = () => shopServices("v1", on("n2", "./conf:/conf", "./uploads:/uploads"));
  /** Records that no task has written to these volumes. */
  const markUnwritten = ({ state }: BackedUpCluster, ...names: string[]): void => {
    for (const { id } of names.map((name) => volumeByName(state, name) ?? expect.fail(name)))
      state.volumePin.set(
        id,
        mapCurrent(state.volumePin.get(id) ?? expect.fail(id), () => ({ content: "sent" })),
      );
  };
  const plan = async ({ client }: Awaited<ReturnType<typeof setUp>>, name: string) => {
    const { rollback, warnings } = await client("POST /v1/stacks/{name}/restore", {
      name,
      body: { fromStack: "shop" },
      dryRun: true,
    });
    return [rollback.items.map((item) => item.name), warnings];
  };

  test("configuration stays staging's own, and a folder that production writes to is copied", async () => {
    const shop = await setUp(services);
    await shop.deploy("staging", services());
    markUnwritten(shop.model, "shop_conf", "staging_conf", "staging_uploads");
    expect(await plan(shop, "staging")).toEqual([
      ["staging_db", "staging_uploads"],
      [expect.stringContaining("also those that were deployed to shop")],
    ]);
  });

  test("a folder without writes stays, unless its stack was deployed anew since the backup", async () => {
    const shop = await setUp(services);
    markUnwritten(shop.model, "shop_conf");
    expect(await plan(shop, "shop")).toEqual([["shop_db", "shop_uploads"], []]);
    const { state, nowMs } = shop.model;
    for (const volume of state.volume.values()) state.volume.set(volume.id, { ...volume, createdAtMs: nowMs + 1 });
    markUnwritten(shop.model, "shop_conf", "shop_uploads");
    expect((await plan(shop, "shop"))[0]).toContain("shop_uploads");
  });
});

describe("--from-stack", () => {
  test("data goes to the same service and path, the source is untouched, and the copy stays stopped", async () => {
    const { davit, deploy, model, record } = await setUp((version) => ({
      ...shopServices(version, on("n2", "/srv/shop:/files")),
      search: { image: "search:v1", ...on("n1", "/srv/index:/index") },
    }));
    await deploy("staging", {
      ...shopServices("v1", on("n1", "files:/files")),
      mail: { image: "mail:v1", ...on("n1", "/srv/mail:/mail") },
    });
    const tasks = () => model.running(resolveService(model.state, "shop_db").id);
    const [before, saved] = [tasks(), model.backup.stacks[0]?.entry?.data ?? []];
    const snapshotOf = (name: string) => saved.find((one) => one.name === name)?.snapshot;
    const { code, said } = await davit(COPY);
    expect([code, tasks(), record()], said).toEqual([0, before, undefined]);
    expect(record("staging")?.items).toMatchObject([
      { name: "staging_db", snapshot: snapshotOf("shop_db"), state: "swapped" },
      { name: "staging_files", snapshot: snapshotOf("/srv/shop"), isOfFolder: true, state: "swapped" },
    ]);
    for (const text of [
      "To delete its volumes: davit volume prune staging_db.replaced-",
      "passwords, customers and queued work of shop",
      "/srv/mail of n1 stays as it is: shop has no data at mail:/mail",
      "/srv/index of n1 is not copied: staging has no data at search:/index",
    ])
      expect(said).toContain(text);
    expect(model.nodesOf("staging_web")).toEqual([]);
    expect([(await davit("start -p staging")).code, model.nodesOf("staging_web")]).toEqual([0, ["n1"]]);
  });

  test("a stack that is excluded from the backups can get a copy", async () => {
    const { davit, deploy, model, record } = await setUp();
    await deploy("staging", shopServices("v1", on("n2", "/srv/staging:/files")));
    model.setBackup({ exclude: ["staging"] });
    expect([(await davit(COPY)).code, record("staging")?.items.length]).toEqual([0, 2]);
  });

  test.each([
    ["the same folder", "/srv/shop:/files"],
    ["a folder inside", "/srv/shop/staging:/other"],
    ["a folder around it", "/srv:/files"],
  ])("it is refused if both mount %s", async (_, mount) => {
    const { davit, deploy, record } = await setUp();
    expect((await deploy("staging", shopServices("v1", on("n2", mount)), " --yes")).code).toBe(0);
    expect([await davit(COPY), record("staging")]).toMatchObject([
      { code: EXIT.conflict, said: expect.stringContaining("both mount /srv") },
      undefined,
    ]);
  });

  test("the same path on another node is other data", async () => {
    const { davit, deploy, record } = await setUp();
    await deploy("staging", shopServices("v1", on("n1", "/srv/shop:/files")), " --yes");
    expect([(await davit(COPY)).code, record("staging")?.items.at(-1)]).toMatchObject([0, { node: "n1" }]);
  });
});
