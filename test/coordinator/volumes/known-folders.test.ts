// Tests which host folders the coordinator takes note of, and when it lets further replicas onto a new volume.

import { expect, onTestFinished, test } from "vitest";
import { DatabaseController } from "#coordinator/volumes/database-controller.ts";
import { FolderController } from "#coordinator/volumes/folder-controller.ts";
import { nodeAssignment } from "#core/assignments/assignments.ts";
import { knownFoldersOf } from "#core/facts/volumes/known-folders.ts";
import type { PlaceFacts } from "#core/model/volumes/known-folder.ts";
import { localProject } from "#test/cli/local-project.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { pasteRemedy, problemOf } from "#test/remedies/owner.ts";

const FILES: PlaceFacts = { directory: "first", hasFiles: true, writers: [] };
const EMPTY = { ...FILES, hasFiles: false };

async function start(service: string, facts: PlaceFacts) {
  const project = await localProject(`db: {image: db, ${service}}`);
  await project.davit("deploy -d");
  const [clock, { model }, disk] = [new FakeClock(), project.backend, { facts }];
  const controller = new FolderController(
    controllerContext(clock, model),
    async (_node, paths) => new Map(paths.map((path) => [path, disk.facts])),
  );
  controller.start();
  onTestFinished(() => controller.stop());
  const known = async (next = disk.facts, afterMs = 10_000) => {
    disk.facts = next;
    await clock.advance(afterMs);
    return Object.fromEntries(knownFoldersOf(model.state).map(({ path, directory }) => [path, directory]));
  };
  return { ...project, known, model };
}

test.each([
  ["with files", "volumes: [/srv/db:/data]", FILES, ["/srv/db"]],
  ["that is only read", "volumes: ['/srv/media:/media:ro']", FILES, ["/srv/media"]],
  ["of a global service", "volumes: [/srv/db:/data], deploy: {mode: global}", FILES, ["/srv/db"]],
  ["with a placeholder", "volumes: ['/srv/db{{.Task.Slot}}:/data']", FILES, ["/srv/db1"]],
  ["that is empty on a disk of its own", "volumes: [/mnt/db:/data]", { ...EMPTY, isOnOtherDisk: true }, ["/mnt/db"]],
  ["that was adopted without its disk", "volumes: [/srv/db:/data]", { ...FILES, missingMount: "/srv" }, []],
  ["that is empty", "volumes: [/srv/db:/data]", EMPTY, []],
  ["in memory", "volumes: [/srv/db:/data]", { ...FILES, isTemporary: true }, []],
  ["below /tmp or /run", "volumes: [/tmp/a:/a, /run/b:/b, /var/tmp/c:/c]", FILES, []],
  ["of one task", "volumes: ['/srv/{{.Task.ID}}:/data']", FILES, []],
  ["whose data does not matter", "volumes: [/srv/db:/data], x-davit: {unpinned: [/data]}", FILES, []],
] as const)("a folder %s is known as expected", async (_, service, facts, paths) => {
  expect(Object.keys(await (await start(service, facts)).known())).toEqual(paths);
});

test("a folder is known from its first file on, follows a copy, and stays known while it is gone", async () => {
  const { known, model } = await start("volumes: [/srv/db:/data]", EMPTY);
  expect(await known()).toEqual({});
  expect(await known(FILES)).toEqual({ "/srv/db": "first" });
  expect(await known({ ...FILES, directory: "copy" }, 700_000)).toEqual({ "/srv/db": "copy" });
  expect(await known({ ...EMPTY, directory: "mount point" }, 700_000)).toEqual({ "/srv/db": "copy" });
  expect(await known({ ...FILES, directory: "stray", missingMount: "/srv" }, 700_000)).toEqual({ "/srv/db": "copy" });
  const [node] = model.state.node.values();
  expect(node && nodeAssignment(model.state, node).knownFolders).toEqual({ "/srv/db": "copy" });
});

test("a folder stays known after davit down, but not after davit down -v", async () => {
  const { known, davit } = await start("volumes: [/srv/db:/data]", FILES);
  await known();
  await davit("down -d");
  expect(await known()).toEqual({ "/srv/db": "first" });
  await davit("deploy -d");
  await davit("down -v -d");
  expect(await known()).toEqual({});
});

test("status asks for the disk of a waiting task, and its command allows the empty start", async () => {
  const project = await start("volumes: [/srv/db:/data]", FILES);
  const { known, model, davit } = project;
  await known();
  for (const { id, state: _state, healthy: _healthy, ...status } of model.state.taskStatus.values()) {
    const dataObstacle = { kind: "folder_gone", source: "/srv/db" } as const;
    model.state.taskStatus.set(id, { ...status, id, state: "preparing", reason: "waits for its data", dataObstacle });
  }
  expect((await problemOf(project, "service_degraded")).remedy).toContain("Is its disk mounted?");
  await pasteRemedy(project, "service_degraded");
  expect(knownFoldersOf(model.state)).toEqual([]);
  expect(await davit("volume adopt /srv/bd --node n1")).toMatchObject({
    said: expect.stringContaining("expects no data"),
  });
});

test.each([
  [null, 3],
  [{ server: "PostgreSQL", isNested: false }, 1],
])("if the first replica on a new volume writes %j, %i replicas run", async (database, count) => {
  const { davit, backend, write } = await localProject("");
  write(
    "compose.yaml",
    "name: shop\nservices: {db: {image: db, volumes: ['data:/data'], deploy: {replicas: 3}}}\nvolumes: {data: {}}",
  );
  const placed = () => [...backend.model.state.task.values()].filter(({ nodeId }) => nodeId !== undefined).length;
  await davit("deploy -d");
  expect(placed()).toBe(1);
  const clock = new FakeClock();
  const controller = new DatabaseController(controllerContext(clock, backend.model), async () => [database]);
  controller.start();
  onTestFinished(() => controller.stop());
  await clock.advance(1_000);
  backend.run(60_000);
  expect(placed()).toBe(count);
  expect((await davit("scale shop_db=3 -d")).code).toBe(database ? 4 : 0);
  await davit("scale shop_db=3 -d --yes");
  expect(placed()).toBe(3);
});
