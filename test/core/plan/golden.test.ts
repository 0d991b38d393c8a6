// Compares the planner's steps in whole scenarios with readable golden files. A difference means that behaviour has
// changed: review it, then run `npx bun --bun run vitest run -u test/core/plan/golden.test.ts`.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { rebalance } from "#core/commands/services/rebalance.ts";
import { applyChanges } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

/** Three nodes that run the shop stack: web, the global service api, and store with its volume. */
class Scenario {
  readonly model = new WorldModel("golden");
  readonly #lines: string[] = [];
  #isRecording = false;
  readonly #startMs = this.model.nowMs;

  constructor() {
    for (const name of ["n1", "n2", "n3"]) this.model.node(name);
    this.model.volume("shop_data");
    this.web("web:v1");
    this.model.deploy("shop_api", { kind: "global" }, template({ image: "api:v1" }));
    this.model.deploy(
      "shop_store",
      { kind: "replicated", replicas: 1 },
      template({ image: "store:v1", volume: "shop_data" }),
    );
  }

  web(image: string, update: Parameters<WorldModel["deploy"]>[3] = {}): void {
    const published = { from: 8080, to: 8089 };
    const ports = [{ target: 80, published, protocol: "tcp", mode: "host" }] as const;
    this.model.deploy("shop_web", { kind: "replicated", replicas: 3 }, template({ image, ports }), update);
  }

  addEvent(event: string): this {
    this.#isRecording = true;
    this.#lines.push(`\n${event}`);
    return this;
  }

  /** Advances time. After the first event was added to the transcript, it also records the planner's steps. */
  run(forMs: number): this {
    for (let passed = 0; passed < forMs; passed += 500) {
      const before = this.model.told.length;
      this.model.planUntilIdle();
      const at = ((this.model.nowMs - this.#startMs) / 1_000).toFixed(1).padStart(6);
      if (this.#isRecording) for (const line of this.model.told.slice(before)) this.#lines.push(`${at} s  ${line}`);
      this.model.stepAgents();
      this.model.nowMs += 500;
    }
    return this;
  }

  text(): string {
    expect(this.model.plan()).toEqual([]);
    return `${this.#lines.join("\n").trim()}\n`;
  }
}

test("the plan for a first deploy matches its golden file", async () => {
  const scenario = new Scenario().addEvent("the shop is deployed on n1, n2 and n3").run(10_000);
  await expect(scenario.text()).toMatchFileSnapshot("../../golden/deploy.txt");
});

test("the plan for a rolling update matches its golden file", async () => {
  const scenario = new Scenario().run(10_000);
  scenario.addEvent("web:v2, one at a time, the new one first");
  scenario.web("web:v2", { order: "start-first" });
  await expect(scenario.run(20_000).text()).toMatchFileSnapshot("../../golden/rolling-update.txt");
});

test("the plan for a failed update with automatic rollback matches its golden file", async () => {
  const scenario = new Scenario().run(10_000);
  scenario.addEvent("web:v2 exits at once; its failure action is rollback");
  scenario.model.broken.add("web:v2");
  scenario.web("web:v2", { failureAction: "rollback" });
  await expect(scenario.run(20_000).text()).toMatchFileSnapshot("../../golden/rollback.txt");
});

test("the plan for a node that is lost and returns matches its golden file", async () => {
  const scenario = new Scenario().run(10_000);
  scenario.addEvent("n1 is lost");
  scenario.model.lose(asId("n1"));
  scenario.run(5_000).addEvent("n1 is back after five seconds");
  scenario.model.reconnect(asId("n1"));
  scenario.run(10_000).addEvent("n2 is lost");
  scenario.model.lose(asId("n2"));
  scenario.run(90_000).addEvent("n2 is back after a minute and a half");
  scenario.model.reconnect(asId("n2"));
  await expect(scenario.run(10_000).text()).toMatchFileSnapshot("../../golden/lost-node.txt");
});

test("the plan for draining a node matches its golden file", async () => {
  const scenario = new Scenario().run(10_000);
  scenario.addEvent("n3 is drained");
  scenario.model.availability(asId("n3"), "drain");
  scenario.run(10_000).addEvent("n3 is active again");
  scenario.model.availability(asId("n3"), "active");
  await expect(scenario.run(5_000).text()).toMatchFileSnapshot("../../golden/drain.txt");
});

test("the plan for deploying and updating services with depends_on matches its golden file", async () => {
  const scenario = new Scenario();
  const { model } = scenario;
  const deploy = (image: string): void => {
    model.deploy("shop_db", { kind: "replicated", replicas: 1 }, template({ image: `db:${image}`, settleMs: 2_000 }));
    const healthy = { service: "shop_db", condition: "service_healthy", required: true, restart: false } as const;
    model.deploy("shop_worker", { kind: "replicated", replicas: 2 }, template({ image: `worker:${image}` }), {}, {}, [
      healthy,
    ]);
  };
  scenario.run(10_000).addEvent("db and its workers are deployed");
  deploy("v1");
  scenario.run(15_000).addEvent("both get a new version");
  deploy("v2");
  scenario.run(20_000).addEvent("the workers get other limits");
  const limits = { cpus: 1, memoryBytes: 0, pids: 0 };
  const resources = { limits, reservations: { cpus: 0, memoryBytes: 0, generic: {} } };
  model.deploy("shop_worker", { kind: "replicated", replicas: 2 }, template({ image: "worker:v2", resources }));
  await expect(scenario.run(10_000).text()).toMatchFileSnapshot("../../golden/order.txt");
});

test("the plan for a rebalance after a node joined matches its golden file", async () => {
  const scenario = new Scenario().run(10_000);
  const { model } = scenario;
  model.scale("shop_web", 6);
  scenario.run(10_000);
  model.node("n4");
  scenario.run(5_000).addEvent("n4 has joined; a rebalance is asked for");
  const { changes, result } = rebalance({ worldOf: (state) => ({ ...model.world(), state }) })(
    model.state,
    commandContext(model.nowMs),
  );
  applyChanges(model.state, changes);
  for (const { task, from, to, why } of result.moves) scenario.addEvent(`plan: ${task} from ${from} to ${to}: ${why}`);
  await expect(scenario.run(10_000).text()).toMatchFileSnapshot("../../golden/rebalance.txt");
});

test("the plan for a manually promoted canary update matches its golden file", async () => {
  const scenario = new Scenario().run(10_000);
  scenario.addEvent("web:v2, a canary of weight 10 first, until it is promoted");
  scenario.web("web:v2", {
    strategy: { kind: "canary", canaries: { percent: 34 }, weight: 10 },
    parallelismPercent: 67,
    order: "start-first",
  });
  scenario.run(5_000).addEvent("somebody promotes it");
  scenario.model.requestRollout("shop_web", "promote");
  await expect(scenario.run(20_000).text()).toMatchFileSnapshot("../../golden/canary.txt");
});

test("the plan for a blue-green update that is rolled back before its old tasks are removed matches its golden file", async () => {
  const scenario = new Scenario().run(10_000);
  scenario.addEvent("web:v2 as a whole set beside web:v1, which is kept for ten minutes");
  scenario.web("web:v2", { strategy: { kind: "blue-green", holdMs: 0, keepMs: 600_000 } });
  scenario.run(10_000).addEvent("somebody goes back");
  scenario.model.rollBack("shop_web", 1);
  await expect(scenario.run(10_000).text()).toMatchFileSnapshot("../../golden/blue-green.txt");
});
