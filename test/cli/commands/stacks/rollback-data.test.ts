// Tests what the command line says and asks about the backup before an update, and about `davit rollback --data`.

import { describe, expect, test } from "vitest";
import { EXIT } from "#cli/base/exit-codes.ts";
import { backupOption } from "#cli/operations/deploy/update-backup.ts";
import type { UpdateBackupView } from "#contract/services/data-rollbacks.ts";
import { volumeWrittenBy } from "#core/backups/written-by.ts";
import { expireUpdateBackups, updateSnapshotsOf } from "#core/commands/backups/update-backups.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { dataRollbackOf } from "#core/facts/cluster/data-rollbacks.ts";
import { volumeByName } from "#core/model/world.ts";
import { serve } from "#test/api/serving.ts";
import { Harness, type HarnessOptions } from "#test/cli/harness.ts";
import { localFolder } from "#test/cli/local-project.ts";
import { BackedUpCluster, on, shopServices } from "#test/fakes/backed-up-cluster.ts";
import { WaitingHarness } from "#test/remedies/owner.ts";

const ADVICE = /davit stack rollback shop --data`? returns the code and the data to .* UTC; later writes leave/;
const UNDO = "rollback --data --yes";
const FOLDER = on("n2", "/srv/files:/files");
const PAUSES = { deploy: { update_config: { failure_action: "pause" } } };

type Services = (version: string) => object;

/** Deploys v1 from a folder, and leaves the Compose file at v2. */
async function setUp(servicesOf: Services = shopServices) {
  const model = new BackedUpCluster();
  model.setBackup();
  const { client, backend } = await serve({ model });
  const { cwd, write } = localFolder({});
  const work = (): void => {
    model.repository.workOnRollbacks();
    for (const { id, serviceId } of model.state.task.values())
      if (
        /_(migrate|seed)$/.test(model.state.service.get(serviceId)?.name ?? "") &&
        model.state.taskStatus.get(id)?.state === "running"
      )
        model.status(id, { state: "complete", exhausted: true, exitCode: 0 });
  };
  const passTime = async (): Promise<void> => {
    work();
    backend.run(1_000);
  };
  const davit = async (line: string, options: HarnessOptions = {}) => {
    const cli = new WaitingHarness({ client, cwd, nowMs: model.nowMs, ...options }, passTime);
    const code = await cli.run(...line.split(" "));
    model.run(30_000, work);
    model.repository.createVolumes();
    return { code, said: cli.screen, asked: cli.asked };
  };
  const release = (version: string): void =>
    write("compose.yaml", JSON.stringify({ name: "shop", services: servicesOf(version), volumes: { db: {} } }));
  release("v1");
  expect(await davit("deploy")).toMatchObject({ code: 0 });
  release("v2");
  const image = async () => (await client("GET /v1/services/{ref}", { ref: "shop_web" })).spec.template.container.image;
  const stage = () => dataRollbackOf(model.state, "shop")?.stage;
  return { model, repository: model.repository, client, davit, image, stage, write, release };
}

async function setUpUpdated(servicesOf?: Services) {
  const shop = await setUp(servicesOf);
  expect(await shop.davit("deploy")).toMatchObject({ code: 0, said: expect.stringContaining("backing up shop") });
  return shop;
}

describe("the backup before an update", () => {
  test.each([
    ["a script", "deploy", {}, EXIT.conflict, "web:v1"],
    ["a script", "service update shop_web --image web:v2", {}, EXIT.conflict, "web:v1"],
    ["a script", "deploy --yes", {}, 0, "web:v2"],
    ["the answer no", "deploy", { answers: ["n"] }, EXIT.conflict, "web:v1"],
    ["the answer yes", "deploy", { answers: ["y"] }, 0, "web:v2"],
  ] as const)("a failed backup needs consent: %s, with davit %s", async (_, line, options, expected, version) => {
    const { davit, repository, image } = await setUp();
    repository.error = "the cause";
    const { code, said } = await davit(line, options);
    expect([code, await image(), repository.updates.length]).toEqual([expected, version, 1]);
    expect(said.match(/without a backup, because that has failed: the cause/g)).toHaveLength(1);
  });

  test("a script waits for a slow backup, and says what that waits for", async () => {
    const cli = new Harness();
    const slow = { stage: "running", doneBytes: 0, totalBytes: 0, waitsFor: "n1 is away", warnings: [] } as const;
    const views: UpdateBackupView[] = [slow, slow, slow, { stage: "done", doneBytes: 2, totalBytes: 2, warnings: [] }];
    const { backup } = backupOption(cli.context(), {});
    const read = async () => ((cli.nowMs += 100_000), views.shift() ?? expect.fail("it has ended"));
    if (typeof backup === "function") await backup("shop", read);
    expect([views, cli.screen]).toEqual([[], expect.stringContaining("waiting: n1 is away")]);
  });

  test("after Ctrl-C during the backup, the command says that nothing was changed", async () => {
    const cli = new Harness();
    const { backup } = backupOption(cli.context(), {});
    const read = async () => (cli.interrupt(), { stage: "done", doneBytes: 2, totalBytes: 2, warnings: [] } as const);
    await expect(typeof backup === "function" && backup("shop", read)).rejects.toThrow("nothing was changed");
  });

  test.each([":ro", ""])("an edited file that is mounted with '%s' is new code", async (mode) => {
    const { davit, repository, write } = await setUp((version) =>
      shopServices("v1", version === "v1" ? {} : { volumes: [`./app.py:/app.py${mode}`] }),
    );
    const deploy = async (text: string) => {
      write("app.py", text);
      expect(await davit("deploy -d")).toMatchObject({ code: 0 });
      return repository.updates.length;
    };
    const first = await deploy("one");
    expect([await deploy("one"), await deploy("two")]).toEqual([first, first + 1]);
  });

  test.each(["deploy --no-backup", "service update shop_web --image web:v2 --no-backup"])(
    "davit %s begins no backup",
    async (line) => {
      const { davit, repository, image } = await setUp();
      expect([(await davit(line)).code, await image(), repository.updates]).toEqual([0, "web:v2", []]);
      expect((await davit(UNDO)).said).toContain("it was not backed up before its update");
    },
  );

  test("new code of a function with data is backed up first, and a new variable is not", async () => {
    const { davit, repository, write } = await setUp();
    const deploy = async (text: string, flags = "") => {
      write("hi.ts", `export default { fetch: () => new Response('${text}') }`);
      const { code, said } = await davit(`function deploy hi.ts --host hi.test --data -d${flags}`);
      expect(code, said).toBe(0);
      return repository.updates.length;
    };
    expect([await deploy("one"), await deploy("one", " --env A=b"), await deploy("two", " --env A=b")]).toEqual([
      0, 0, 1,
    ]);
  });
});

describe("davit rollback --data", () => {
  test("it names the cost, asks, returns the code, and says where the newer data is", async () => {
    const { davit, image } = await setUpUpdated();
    const { code, said, asked } = await davit("rollback --data", { answers: ["y"] });
    expect([code, asked, await image()]).toEqual([0, [expect.stringContaining("Continue?")], "web:v1"]);
    expect(said).toMatch(/shop returns to deployment 1, and its data to 1970-01-01 .* UTC \(.* ago\)\.\nWrites since/);
    expect(said).toMatch(/the newer data is kept as shop_db\.replaced-\w{8}\n/);
    expect(said).toMatch(
      /&& davit deploy\nthat needs the Compose file of the newer version, or of its fix, and its --profile flags if it has any\n/,
    );
    expect(await davit(UNDO)).toMatchObject({ code: 0, said: expect.stringContaining("has already returned") });
  });

  test.each([
    ["a dry run", `${UNDO} --dry-run`, {}, 0, "shop returns to deployment 1"],
    ["the answer no", "rollback --data", { answers: ["n"] }, EXIT.conflict, "nothing was changed"],
    ["a script without --yes", "rollback --data", {}, EXIT.conflict, "--yes"],
    ["the name of one service", `${UNDO} web`, {}, EXIT.usage, "only to a whole stack"],
    ["--snapshot without --data", "rollback --snapshot abcd", {}, EXIT.usage, "only together with --data"],
    ["an unknown snapshot", `${UNDO} --snapshot ffffffff`, {}, EXIT.conflict, "ffffffff is not part of a backup"],
    ["--include without --data", "rollback --include /srv", {}, EXIT.usage, "only together with --data"],
  ] as const)("%s changes nothing", async (_, line, options, code, text) => {
    const { davit, image, stage } = await setUpUpdated();
    expect(await davit(line, options)).toMatchObject({ code, said: expect.stringContaining(text) });
    expect([await image(), stage()]).toEqual(["web:v2", undefined]);
  });

  test("if some data stays, only an answer in a terminal agrees", async () => {
    const { davit, stage } = await setUpUpdated((version) => shopServices(version, FOLDER));
    const said = expect.stringMatching(/keep its newer writes: \/srv\/files .*--include \/srv\/files/);
    expect([await davit(UNDO), stage()]).toEqual([{ code: EXIT.conflict, said, asked: [] }, undefined]);
    expect([await davit("rollback --data", { answers: ["y"] }), stage()]).toMatchObject([
      { code: 0, said, asked: { length: 1 } },
      "done",
    ]);
  });

  test("with --include, the way back names the folder that has the newer files", async () => {
    const { davit } = await setUpUpdated((version) => shopServices(version, FOLDER));
    const said = expect.stringMatching(
      /\n2\. on n2, as root: mv -T \/srv\/files \S+ && mv -T \/srv\/files\.replaced-\w{8} \/srv\/files\n3\. /,
    );
    expect(await davit(`${UNDO} --include /srv/files`)).toMatchObject({ code: 0, said });
  });

  test("a backup that cannot be fetched stops nothing, and the command can be repeated", async () => {
    const { davit, repository, image } = await setUpUpdated();
    repository.error = "the disk is full";
    const said = expect.stringMatching(/the disk is full\n.*nothing was stopped/);
    expect([await davit(UNDO), await image()]).toMatchObject([{ code: EXIT.conflict, said }, "web:v2"]);
    repository.error = undefined;
    expect([(await davit(UNDO)).code, await image()]).toEqual([0, "web:v1"]);
  });

  test("the printed way back works, and runs neither a job nor a service that has completed", async () => {
    const { davit, image, model } = await setUpUpdated((version) => ({
      ...shopServices(version, { depends_on: { migrate: { condition: "service_completed_successfully" } } }),
      migrate: { image: `web:${version}`, restart: "no" },
      seed: { image: "seed:v1", restart: "no" },
      report: { image: "report:v1", "x-davit": { schedule: "0 3 1 1 *" } },
    }));
    const seedTasks = () => model.tasks(resolveService(model.state, "shop_seed").id).map(({ id }) => id);
    const before = seedTasks();
    const [, way = ""] = /to return to the newer data.*?run: (.*)/.exec((await davit(UNDO)).said) ?? [];
    for (const command of way.split(" && ")) {
      const { code, said } = await davit(command.replace("davit ", ""));

      expect(code, said).toBe(0);
    }
    expect([await image(), model.nodesOf("shop_web").length, model.state.run.size]).toEqual(["web:v2", 1, 0]);
    expect(seedTasks()).toEqual(before);
    expect([...model.state.service.values()].filter(({ stopped }) => stopped)).toEqual([]);
    expect((await davit(`${UNDO} --dry-run`)).said).toContain("shop returns to deployment 1,");
  });
});

describe("after other steps", () => {
  const adviceIn = (said: string) => /add (--snapshot \w+)/.exec(said)?.[1] ?? expect.fail(said);

  test("a rollback whose earlier version does not start fails, also when it is repeated", async () => {
    const { davit, model } = await setUpUpdated();
    model.broken.add("web:v1");
    expect([(await davit(UNDO)).code, (await davit(UNDO)).code]).toEqual([EXIT.notConverged, EXIT.notConverged]);
  });

  test("if the newer data is back under the earlier version, it names no writer, and goes back again", async () => {
    const { davit, model, release } = await setUpUpdated();
    const [, way = ""] = /to return to the newer data.*?run: (.*)/.exec((await davit(UNDO)).said) ?? [];
    const writer = () => volumeWrittenBy(model.state, volumeByName(model.state, "shop_db") ?? expect.fail("no volume"));
    expect(writer()).toEqual({ deployment: 3, images: ["db:v1"] });
    release("v1");
    for (const command of way.split(" && ")) expect((await davit(command.replace("davit ", ""))).code).toBe(0);
    expect(writer()).toEqual({});
    expect(await davit(UNDO)).toMatchObject({ code: 0, said: expect.stringContaining("shop returns to deployment 1") });
    expect((await davit(UNDO)).said).toContain("has already returned");
  });

  test("a folder that was left out goes back with a second rollback, but not while the first one runs", async () => {
    const { davit, model } = await setUpUpdated((version) => shopServices(version, FOLDER));
    model.requestDataRollback({ allowsStaying: true });
    expect((await davit(`${UNDO} --include /srv/files`)).said).toContain("cannot begin another rollback");
    expect((await davit(`${UNDO} --include /srv/files`)).said).toContain("mv -T /srv/files.replaced-");
    expect((await davit(`${UNDO} --include /srv/files`)).said).toContain("has already returned");
  });

  test("the plan offers the backup before a later attempt, and --snapshot returns to that", async () => {
    const { davit, model, image } = await setUp();
    model.broken.add("web:v2");
    await davit("deploy");
    model.broken.clear();
    await davit("deploy");
    const { said } = await davit(`${UNDO} --dry-run`);
    expect(said).toContain("shop returns to deployment 1,");
    const line = `${UNDO} ${adviceIn(said)}`;
    expect(await davit(line)).toMatchObject({ code: 0, said: expect.stringContaining("returns to deployment 2,") });
    expect([await image(), (await davit(line)).said]).toEqual(["web:v1", expect.stringContaining("already returned")]);
  });

  test("if the first attempt had no backup, the refusal names that of a later one", async () => {
    const { davit, image } = await setUp();
    for (const line of ["deploy --no-backup", "rollback", "deploy"]) await davit(line);
    const { code, said } = await davit(UNDO);
    expect([code, (await davit(`${UNDO} ${adviceIn(said)}`)).code, await image()]).toEqual([
      EXIT.conflict,
      0,
      "web:v1",
    ]);
  });

  test("the backups of a removed stack stay for a week, and a restore takes the newest", async () => {
    const { davit, model, release, client } = await setUpUpdated();
    const snapshots = updateSnapshotsOf(model.state);
    const newest = async () => (await client("GET /v1/volumes/{ref}", { ref: "shop_db" })).backup?.snapshot;
    const afterDays = (days: number) => {
      model.apply(expireUpdateBackups(model.nowMs + days * 86_400_000));
      return updateSnapshotsOf(model.state);
    };
    expect([await newest()]).toEqual(snapshots);
    release("v1");
    for (const line of ["down", "deploy --no-backup"]) expect((await davit(line)).code).toBe(0);
    expect((await davit(UNDO)).said).toContain("it was removed since its last update");
    expect([[await newest()], afterDays(6), afterDays(7)]).toEqual([snapshots, snapshots, []]);
  });

  test("the volumes of a removed stack are backed up before it is deployed again", async () => {
    const { davit, model } = await setUp();
    await davit("down");
    expect(await davit("deploy")).toMatchObject({ code: 0, said: expect.stringContaining("backing up shop") });
    expect(updateSnapshotsOf(model.state)).toHaveLength(1);
  });

  test("one stopped service does not make a repeated command return a folder again", async () => {
    const { davit } = await setUpUpdated((version) => shopServices(version, FOLDER));
    for (const line of [`${UNDO} --include /srv/files`, "stop web"]) expect((await davit(line)).code).toBe(0);
    expect((await davit(`${UNDO} --include /srv/files`)).said).toContain("has already returned");
  });

  test("a stopped stack stays stopped, and the command says how to start it", async () => {
    const { davit } = await setUpUpdated();
    await davit("stop");
    expect(await davit(UNDO)).toMatchObject({ code: 0, said: expect.stringContaining("davit start shop_db shop_web") });
  });
});

describe("messages about changed data", () => {
  test.each(["rollback", "rollback --dry-run", "rollback web"])(
    "davit %s names the way back for the data",
    async (line) => {
      const { davit } = await setUpUpdated();
      expect((await davit(line)).said).toMatch(ADVICE);
    },
  );

  test("a rollback names no way back if the update had no backup, or if it undoes later settings", async () => {
    const [skipped, later] = [await setUp(), await setUpUpdated()];
    await skipped.davit("deploy --no-backup");
    await later.davit("service update shop_web --env-add A=b");
    for (const { davit } of [skipped, later]) expect((await davit("rollback")).said).not.toContain("--data");
  });

  test("a failed deployment and the status after it name the way back for the data", async () => {
    const { davit, model, client } = await setUp((version) => ({
      ...shopServices(version, PAUSES),
      worker: { image: `worker:${version}` },
    }));
    model.broken.add("web:v2");
    expect(await davit("deploy")).toMatchObject({ code: EXIT.notConverged, said: expect.stringMatching(ADVICE) });
    const { problems } = await client("GET /v1/status");
    expect(Object.fromEntries(problems.map(({ kind, remedy }) => [kind, ADVICE.test(remedy)]))).toEqual({
      deployment_failed: true,
      service_degraded: true,
    });
  });

  test("a rollback that only removes an added service names the way back for the data", async () => {
    const { davit } = await setUpUpdated((version) => ({
      ...shopServices("v1"),
      ...(version === "v2" && { importer: { image: "importer:v1" } }),
    }));
    expect((await davit("rollback --dry-run")).said).toMatch(ADVICE);
  });
});
