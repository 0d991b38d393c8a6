// Tests that a task waits while its data is gone or in use, and starts by itself afterwards.

import { expect, test } from "vitest";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import type { DataLoss, PlaceFacts } from "#core/model/volumes/known-folder.ts";
import { AgentWorld, NODE, taskAssignmentOf } from "../agent-world.ts";

const PRESENT: PlaceFacts = { directory: "disk", hasFiles: true, writers: [] };
const KNOWN = { ...NODE, knownFolders: { "/mnt/disk/pg": "disk" } };
const VOLUME: VolumeAssignment = {
  name: "data",
  driver: "local",
  driverOpts: {},
  labels: {},
  external: false,
  mustExist: false,
};
const { container, restart } = taskAssignmentOf(1);
const ON_FOLDER = taskAssignmentOf(1, {
  container: { ...container, mounts: [{ kind: "bind", source: "/mnt/disk/pg/", target: "/data", readOnly: false }] },
  restart: { ...restart, condition: "none" },
});
const onVolume = (volume: Partial<VolumeAssignment>, readOnly = false) =>
  taskAssignmentOf(1, {
    container: { ...container, mounts: [{ kind: "volume", volume: "data", target: "/data", readOnly }] },
    volumes: [{ ...VOLUME, ...volume }],
  });

async function start(facts: PlaceFacts | Promise<PlaceFacts>, loss?: DataLoss) {
  const disk = { facts, loss, accepted: [] as string[] };
  const world = new AgentWorld();
  world.dataChecks = {
    inspect: async () => disk.facts,
    findVolumeLoss: async () => disk.loss,
    acceptFolder: async (path) => void disk.accepted.push(path),
  };
  return { world: await world.start(), disk };
}

test("a task whose folder is gone gets no container, uses up no attempt, and starts when the folder is back", async () => {
  const { world, disk } = await start({ hasFiles: false, writers: [] });
  await world.assign(KNOWN, ON_FOLDER);
  await world.clock.advance(600_000);
  expect(world.createCalls).toBe(0);
  expect(world.status(1)).toMatchObject({
    reason: "waits for its data: /mnt/disk/pg on n1 is missing",
    dataObstacle: { kind: "folder_gone", source: "/mnt/disk/pg" },
  });
  disk.facts = PRESENT;
  await world.clock.advance(5_000);
  expect(world.status(1)).toMatchObject({ state: "running", attempt: 1, reason: "" });
  expect(world.status(1)?.dataObstacle).toBeUndefined();
});

test("a prepared container does not start on an empty mount point, until its folder is adopted", async () => {
  const { world, disk } = await start(PRESENT);
  await world.assign(KNOWN, { ...ON_FOLDER, onlyPrepare: true });
  disk.facts = { directory: "root", hasFiles: false, writers: [] };
  await world.assign(KNOWN, ON_FOLDER);
  await world.clock.advance(60_000);
  expect([world.createCalls, world.engine.running]).toEqual([1, []]);
  await world.assign(ON_FOLDER);
  await world.clock.advance(5_000);
  expect(world.status(1)?.state).toBe("running");
});

test("a task does not start on the files under its disk's mount point, until its folder is adopted", async () => {
  const { world, disk } = await start({ ...PRESENT, directory: "root", missingMount: "/mnt/disk" });
  await world.assign(KNOWN, ON_FOLDER);
  await world.clock.advance(60_000);
  expect([world.createCalls, disk.accepted]).toEqual([0, []]);
  expect(world.status(1)).toMatchObject({
    reason: "waits for its data: /mnt/disk/pg on n1 has other files, because nothing is mounted at /mnt/disk",
    dataObstacle: { kind: "folder_gone", source: "/mnt/disk/pg", hasOtherFiles: true },
  });
  await world.assign(ON_FOLDER);
  await world.clock.advance(5_000);
  expect([world.status(1)?.state, disk.accepted[0]]).toEqual(["running", "/mnt/disk/pg"]);
});

test("a task that is stopped during a slow look at its data does not start", async () => {
  const { world, disk } = await start(PRESENT);
  await world.assign(KNOWN, { ...ON_FOLDER, onlyPrepare: true });
  const slowLook = Promise.withResolvers<PlaceFacts>();
  disk.facts = slowLook.promise;
  await world.assign(KNOWN, ON_FOLDER);
  await world.assign(KNOWN, { ...ON_FOLDER, desired: "shutdown" });
  slowLook.resolve(PRESENT);
  await world.clock.advance(60_000);
  expect([world.createCalls, world.startCalls, world.status(1)?.state]).toEqual([1, 0, "shutdown"]);
});

test.each([
  ["its volume's folder is gone", onVolume({}), "empty", "volume_gone"],
  [
    "it is the first on a volume that another container writes to",
    onVolume({ isFirstUse: true }),
    undefined,
    "other_writer",
  ],
  ["it only reads that volume", onVolume({ isFirstUse: true }, true), undefined, undefined],
  ["it has had that volume before", onVolume({}), undefined, undefined],
] as const)("a task waits or starts if %s", async (_, task, loss, kind) => {
  const { world } = await start({ ...PRESENT, writers: ["old-db"] }, loss);
  await world.assign(task);
  await world.clock.advance(10_000);
  expect([world.status(1)?.dataObstacle?.kind, world.engine.running.length]).toEqual([kind, kind ? 0 : 1]);
});
