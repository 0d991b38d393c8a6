// Tests sidecars on a node: a sidecar's container uses the network of its main task, and ends and restarts with it.

import { expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { renderCreateBody } from "#workers/agent/engine/create-body.ts";
import { firstRun } from "#workers/agent/plan/base/transitions.ts";
import { probeOf } from "#workers/agent/plan/readiness/health.ts";
import { AgentWorld, taskAssignmentOf, taskId } from "../agent-world.ts";

const MAIN = taskAssignmentOf(1, { serviceName: "shop_vpn", stack: "shop" });
const SIDECAR = taskAssignmentOf(2, {
  serviceName: "shop_app",
  stack: "shop",
  slot: 1,
  mainService: "shop_vpn",
  container: { ...MAIN.container, networkMode: "service" },
  restart: { ...MAIN.restart, condition: "none" },
});

async function nodeWith(...tasks: readonly TaskAssignment[]) {
  const world = await new AgentWorld().start();
  await world.assign(...tasks);
  await world.clock.advance(3_000);
  const running = (number: number) =>
    world.engine.running.find(({ labels }) => labels["davit.task"] === taskId(number));
  const expectSharedNetwork = (mainNumber = 1): void => {
    const { request } = running(2) ?? {};
    expect(renderCreateBody(request ?? expect.fail("the sidecar does not run"), {})).toMatchObject({
      HostConfig: { NetworkMode: `container:${running(mainNumber)?.id}` },
    });
  };
  return { world, running, expectSharedNetwork };
}

test("a sidecar waits for its main container, and then uses that container's network and address", async () => {
  const { world, running, expectSharedNetwork } = await nodeWith(SIDECAR);
  expect([world.createCalls, world.status(2)?.reason]).toEqual([
    0,
    "waits until shop_vpn.1 runs, whose network it uses",
  ]);
  await world.assign(MAIN, SIDECAR);
  await world.clock.advance(3_000);
  expectSharedNetwork();
  const checked = { ...SIDECAR, health: { ...SIDECAR.health, probe: { kind: "tcp", port: 80 } } } as const;
  expect(
    probeOf(checked, firstRun(checked.taskId, "boot-1", 0), running(2) ?? expect.fail("no container")).probe?.address,
  ).toBe(MAIN.address);
});

test.each<[string, Partial<TaskAssignment>]>([
  ["another slot", { slot: 2 }],
  [
    "a mount that the sidecar could write to",
    {
      container: {
        ...MAIN.container,
        mounts: [{ kind: "bind", source: "/a", target: "/etc/x/..//hosts", readOnly: true }],
      },
    },
  ],
  ["another stack", { stack: "shop_v" }],
  ["the host's network", { container: { ...MAIN.container, networkMode: "host" } }],
])("a sidecar does not join a task of its main service's name that has %s", async (_, changes) => {
  const { running } = await nodeWith({ ...MAIN, ...changes }, SIDECAR);
  expect([running(1)?.state, running(2)]).toEqual(["running", undefined]);
});

test("when the main container ends, the sidecar restarts with the next one, and that is no failure", async () => {
  const { world, running, expectSharedNetwork } = await nodeWith(MAIN, SIDECAR);
  world.engine.exit(running(1)?.id ?? "", 1);
  await world.clock.advance(500);
  expect(world.engine.running).toEqual([]);
  await world.clock.advance(5_000);
  expectSharedNetwork();
  expect(world.status(2)).toMatchObject({ state: "running", attempt: 2, interrupted: 1 });
});

test("a sidecar that ends leaves its main container running, and counts as failed", async () => {
  const { world, running } = await nodeWith(MAIN, SIDECAR);
  const main = running(1)?.id;
  world.engine.exit(running(2)?.id ?? "", 1);
  await world.clock.advance(5_000);
  expect(world.engine.running.map(({ id }) => id)).toEqual([main]);
  expect(world.status(2)).toMatchObject({ state: "failed", exhausted: true });
});

test("both run again in one network after a reboot", async () => {
  const { world, expectSharedNetwork } = await nodeWith(MAIN, SIDECAR);
  await world.reboot();
  await world.clock.advance(5_000);
  expectSharedNetwork();
});

test("a prepared sidecar is created again if its main task is replaced before it starts", async () => {
  const { world, expectSharedNetwork } = await nodeWith(MAIN, { ...SIDECAR, onlyPrepare: true });
  const replaced = [
    { ...MAIN, desired: "shutdown" as const },
    taskAssignmentOf(3, { serviceName: "shop_vpn", stack: "shop", slot: 1 }),
  ];
  await world.assign(...replaced, { ...SIDECAR, onlyPrepare: true });
  await world.clock.advance(3_000);
  await world.assign(...replaced, SIDECAR);
  await world.clock.advance(3_000);
  expectSharedNetwork(3);
});

test("when both shut down, the sidecar stops after the main container", async () => {
  const slowMain = { ...MAIN, container: { ...MAIN.container, image: "registry.lab/slow:v1" } };
  const { world, running } = await nodeWith();
  world.engine.putImage(slowMain.container.image);
  world.engine.stubborn.add(slowMain.container.image);
  await world.assign(slowMain, SIDECAR);
  await world.clock.advance(3_000);
  await world.assign({ ...slowMain, desired: "shutdown" }, { ...SIDECAR, desired: "shutdown" });
  await world.clock.advance(5_000);
  expect(running(2)?.state).toBe("running");
  await world.clock.advance(6_000);
  expect([world.engine.running, world.status(2)?.state]).toEqual([[], "shutdown"]);
});
