// Tests secrets on a node. The agent fetches them from the coordinator, stores them encrypted on disk, gives them to
// containers from memory and deletes them with the last task that uses them.

import { beforeAll, expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { SecretMount } from "#core/model/services/mounts.ts";
import { type AgentWorld, NODE, sectionsOf, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "../coordinator-side.ts";
import { until } from "../link.ts";

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

const PLANTED = "planted-value-7";
const ID = "a".repeat(64);
const OTHER = "b".repeat(64);
const MOUNT: SecretMount = { kind: "secret", secret: "db", value: ID, target: "/run/secrets/db", mode: 0o440, uid: 7 };

function taskWith(changes: Partial<TaskAssignment["container"]>, more: Partial<TaskAssignment> = {}): TaskAssignment {
  return taskAssignmentOf(1, { container: { ...taskAssignmentOf(1).container, ...changes }, ...more });
}

function sideOf(world: AgentWorld): CoordinatorSide {
  const side = new CoordinatorSide(keys, [{ epoch: 1, nonce: "a" }], world.clock);
  for (const id of [ID, OTHER]) side.configs.set(id, btoa(`${PLANTED}\n`));
  return side;
}

async function sendAssignment(world: AgentWorld, side: CoordinatorSide, work: TaskAssignment): Promise<void> {
  side.sections = sectionsOf([NODE, work]);
  side.revision++;
  const { opening } = side.connect(world);
  (await opening).sendAssignments();
  await until("the work is held", () => world.core.isConnected && world.core.assignments.tasks.size === 1);
}

async function expectRunning(world: AgentWorld): Promise<void> {
  for (let turn = 0; turn < 200 && world.engine.running.length === 0; turn++) {
    await world.clock.advance(1);
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(world.engine.running, `${world.status(1)?.reason}`).toHaveLength(1);
}

const onDisk = (world: AgentWorld): string => [...world.disk.durable.entries()].flat().join();

test("a secret is mounted from an in-memory file and stored on disk only in encrypted form", async () => {
  const world = await agentWith(keys).start();
  await sendAssignment(world, sideOf(world), taskWith({ mounts: [MOUNT] }));
  await expectRunning(world);
  const name = `secrets/${ID}.440.7.0`;
  expect(world.engine.running[0]?.configs).toEqual({ "/run/secrets/db": `/run/davit/${name}` });
  expect(world.disk.volatile.get(name)).toBe(`${PLANTED}\n`);
  expect(world.disk.ownerships.get(name)).toEqual({ mode: 0o440, uid: 7, gid: 0 });
  expect(world.disk.durable.has(`secrets/${ID}`)).toBe(true);
  for (const form of [PLANTED, btoa(`${PLANTED}\n`)]) expect(onDisk(world)).not.toContain(form);
});

test("a secret in an environment variable loses its trailing newline and is never stored on disk in plain text", async () => {
  const world = await agentWith(keys).start();
  const secretEnv = [{ variable: "PASSWORD", secret: "db", value: ID }];
  await sendAssignment(world, sideOf(world), taskWith({ secretEnv, env: { MODE: "x" } }));
  await expectRunning(world);
  expect(world.engine.running[0]?.request?.task.container.env).toEqual({ MODE: "x", PASSWORD: PLANTED });
  expect(onDisk(world)).not.toContain(PLANTED);
});

test("a container gets its secret again after a reboot, without the coordinator", async () => {
  const world = await agentWith(keys).start();
  await sendAssignment(world, sideOf(world), taskWith({ mounts: [MOUNT] }));
  await expectRunning(world);
  await world.reboot();
  await world.clock.advance(1_500);
  await expectRunning(world);
  expect(world.core.isConnected).toBe(false);
  expect(world.disk.volatile.get(`secrets/${ID}.440.7.0`)).toBe(`${PLANTED}\n`);
});

test("a container that was created before a reboot and starts after it gets its secret", async () => {
  const world = await agentWith(keys).start();
  const side = sideOf(world);
  await sendAssignment(world, side, taskWith({ mounts: [MOUNT] }, { onlyPrepare: true }));
  await until("its container is made", () => world.status(1)?.state === "ready");
  await world.reboot();
  expect(world.disk.volatile.has(`secrets/${ID}.440.7.0`)).toBe(false);
  await sendAssignment(world, side, taskWith({ mounts: [MOUNT] }));
  await expectRunning(world);
  expect([world.createCalls, world.disk.volatile.get(`secrets/${ID}.440.7.0`)]).toEqual([1, `${PLANTED}\n`]);
});

test("a secret is deleted from disk and memory once no running task needs it", async () => {
  const world = await agentWith(keys).start();
  const side = sideOf(world);
  await sendAssignment(world, side, taskWith({ mounts: [MOUNT] }));
  await expectRunning(world);
  await sendAssignment(world, side, taskWith({ mounts: [MOUNT] }, { desired: "shutdown" }));
  const files = (): string => [...world.disk.durable.keys(), ...world.disk.volatile.keys()].join();
  await until("it is gone", () => !files().includes(ID));
  expect(world.core.assignments.tasks.size).toBe(1);
});

test("a secret is fetched again if the node's encryption key has changed", async () => {
  const world = await agentWith(keys).start();
  const side = sideOf(world);
  const work = taskWith({ mounts: [MOUNT] });
  await sendAssignment(world, side, work);
  await expectRunning(world);
  world.encryptionKey = new Uint8Array(32).fill(2);
  await world.reboot();
  await world.clock.advance(5_000);
  expect(world.status(1)?.reason).toMatch(/secret db has not arrived on n1, and no coordinator is connected/);
  await sendAssignment(world, side, work);
  await world.clock.advance(10_000);
  await expectRunning(world);
});
