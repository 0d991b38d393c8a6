// Tests a node that has no coordinator for more than a week, also if its clock starts in the past after each boot, as
// on a device without a battery.

import { expect, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { ImagePruner } from "#workers/agent/images/image-pruner.ts";
import { type AgentWorld, IMAGE, NODE, sectionsOf, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys } from "../coordinator-side.ts";
import { until } from "../link.ts";

const DAY_MS = 86_400_000;
const SECRET_ID = "a".repeat(64);
const TASK = taskAssignmentOf(1, {
  container: { ...taskAssignmentOf(1).container, secretEnv: [{ variable: "KEY", secret: "db", value: SECRET_ID }] },
  restart: { condition: "any", delayMs: 1_000, maxAttempts: 2, windowMs: 60_000 },
});

async function untilServing(world: AgentWorld): Promise<void> {
  for (let turn = 0; turn < 200 && (world.engine.running.length === 0 || !world.status(1)?.healthy); turn++) {
    await world.clock.advance(100);
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(world.status(1), world.status(1)?.reason).toMatchObject({ state: "running", healthy: true });
  expect(world.engine.running.map(({ request }) => request?.task.container.env)).toEqual([{ KEY: "value" }]);
}

async function pruneImages({ engine, disk, clock, core }: AgentWorld): Promise<void> {
  const diskSpace = () => ({ free: 50, total: 100 });
  const resolveImage = async () => expect.fail("the registry cannot be reached");
  await new ImagePruner({ engine, disk, clock, core, log: silentLog, diskSpace, resolveImage }).prune();
}

test.each([
  ["is right", DAY_MS],
  ["falls back by a year", -365 * DAY_MS],
  ["jumps ahead by a year", 365 * DAY_MS],
])(
  "a task survives eight days of crashes and reboots without a coordinator if the clock %s at each boot",
  async (_, stepMs) => {
    const [keys, coordinatorClock] = [await createKeys(), new FakeClock()];
    const world = await agentWith(keys).start();
    const epochs = [{ epoch: 1, nonce: "a" }];
    const connect = async (): Promise<CoordinatorSide> => {
      const side = new CoordinatorSide(keys, epochs, coordinatorClock);
      side.configs.set(SECRET_ID, btoa("value"));
      side.sections = sectionsOf([NODE, TASK]);
      (await side.connect(world).opening).sendAssignments();
      await until("the node has its task", () => world.core.isConnected && world.core.assignments.tasks.size === 1);
      await untilServing(world);
      return side;
    };
    await connect();
    for (let day = 0; day < 8; day++) {
      world.clock.stepWall(stepMs);
      coordinatorClock.stepWall(DAY_MS);
      await world.reboot();
      await untilServing(world);
      world.engine.exit(world.engine.running[0]?.id ?? "", 1);
      await untilServing(world);
      await pruneImages(world);
      expect(await world.engine.inspectImage(IMAGE)).toBeDefined();
    }
    const [container] = world.engine.running;
    epochs.push({ epoch: 2, nonce: "b" });
    const side = await connect();
    expect(world.engine.running).toEqual([container]);
    expect(side.reported.at(-1)).toMatchObject({ state: "running" });
    await until("the node sends heartbeats", () => side.heartbeats > 0);
  },
);
