// Tests what the coordinator keeps, and what it must not pile up, while a site is cut off for more than a week and the
// rest of the cluster keeps changing.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { applyChanges, versionKey } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { templateFor, withSites } from "#test/fakes/sites.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { UNTIL_DONE } from "#test/fakes/world-model.ts";

const HOUR_MS = 3_600_000;

/** The site shop can be cut off. Nodes that are connected apply all routes at once. */
function cluster() {
  const { world, shop1, shop2 } = withSites();
  const run = (forMs: number): void =>
    world.run(forMs, () => {
      const generation = ++world.routesGeneration;
      for (const [id, presence] of world.presence)
        if (presence === "ready") world.progress.set(id, { routesApplied: generation, assignmentsApplied: generation });
    });
  const shop = [shop1, shop2];
  const tasksInShop = () => [...world.state.task.values()].filter(({ nodeId }) => shop.some((id) => id === nodeId));
  return { world, run, shop, tasksInShop };
}

test("a site keeps its tasks and their version through eight days of deployments, and then gets only the last one", () => {
  const { world, run, shop, tasksInShop } = cluster();
  const deploy = (image: string): void => {
    const mode = { kind: "global" } as const;
    const till = { ...serviceOf("s", "till"), mode, template: templateFor("node.site == *", { image }) };
    const stock = { ...serviceOf("s", "stock"), template: templateFor("node.site == shop") };
    applyChanges(
      world.state,
      deployStack(stackOf("s", [till, stock]))(world.state, commandContext(world.nowMs)).changes,
    );
  };
  deploy("web:0");
  run(20_000);
  const before = tasksInShop();
  expect(before).toHaveLength(4);
  for (const id of shop) world.lose(id);
  for (let number = 1; number <= 32; number++) {
    world.nowMs += 6 * HOUR_MS;
    deploy(`web:${number}`);
    run(20_000);
  }
  const imageOf = ({ serviceId, specVersion }: (typeof before)[number]) =>
    world.state.serviceVersion.get(versionKey(serviceId, specVersion))?.spec.template.container.image;
  expect(tasksInShop().map((task) => [task.id, task.desired, imageOf(task)])).toEqual(
    before.map((task) => [task.id, "running", expect.stringMatching(/^web:(0|v1)$/)]),
  );
  for (const id of shop) world.reconnect(id);
  run(120_000);
  const newTasks = tasksInShop().filter((task) => !before.some(({ id }) => id === task.id));
  expect(newTasks.map((task) => [task.desired, imageOf(task)])).toEqual([
    ["running", "web:32"],
    ["running", "web:32"],
  ]);
});

test("the main site does not run out of addresses while a site that is cut off cannot release them", () => {
  const { world, run, shop } = cluster();
  run(1_000);
  for (const id of shop) world.lose(id);
  for (let day = 0; day < 8; day++) {
    world.nowMs += 24 * HOUR_MS;
    const template = templateFor("node.site == main", { image: `web:${day}` });
    world.deploy("web", { kind: "replicated", replicas: 40 }, template, { parallelism: 0 });
    run(15_000);
    expect(world.running("web").filter(({ specVersion }) => specVersion === day + 1)).toHaveLength(40);
  }
  for (const id of shop) world.reconnect(id);
  run(5_000);
  expect(world.state.quarantinedAddress.size).toBe(0);
});

test("a daily job of all edge nodes keeps running in the other sites, and piles nothing up for one that is cut off", () => {
  const { world, run, shop, tasksInShop } = cluster();
  const schedule = { cron: "0 3 * * *", timezone: "UTC" };
  world.deploy(
    "report",
    { kind: "global-job" },
    templateFor("node.edge == true", { restart: UNTIL_DONE }),
    {},
    { schedule, startingDeadlineMs: 24 * HOUR_MS },
  );
  const finishedIds = new Set<string>();
  const passDay = (isCutDuringRun = false): void => {
    world.nowMs += 24 * HOUR_MS;
    run(5_000);
    if (isCutDuringRun) for (const id of shop) world.lose(id);
    for (const { id, nodeId } of world.running("report")) {
      world.status(id, { state: "complete", exhausted: true });
      if (nodeId === "lab1") finishedIds.add(id);
    }
    run(5_000);
  };
  run(1_000);
  for (let day = 0; day < 8; day++) passDay(day === 0);
  expect(finishedIds.size).toBe(8);
  expect(tasksInShop().length).toBeLessThanOrEqual(2);
  for (const id of shop) world.reconnect(id);
  passDay();
  expect(world.state.run.get("report/9")?.message).toBe("run 1 was still running");
  passDay();
  expect(tasksInShop().filter(({ createdAtMs }) => createdAtMs > world.nowMs - HOUR_MS)).toHaveLength(2);
});
