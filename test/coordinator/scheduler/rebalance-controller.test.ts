// Tests automatic rebalancing: a service whose tasks are all on one node is spread again after other nodes have had
// capacity for five minutes.

import { describe, expect, test } from "vitest";
import { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { RebalanceController } from "#coordinator/scheduler/rebalance-controller.ts";
import { isHealthy } from "#core/facts/services/tasks.ts";
import type { DavitEvent } from "#core/model/records.ts";
import type { TaskTemplate } from "#core/model/services/service-spec.ts";
import { versionKey } from "#core/model/world.ts";
import type { Store } from "#ports/store.ts";
import { expectSteadyState, nodeId, nodes, placesOf, placing, replicated } from "#test/core/place/placing.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { template, type WorldModel } from "#test/fakes/world-model.ts";

const MINUTE_MS = 60_000;

class Scenario {
  readonly world: WorldModel;
  readonly told: string[] = [];
  readonly #clock = new FakeClock();
  readonly #queue: CommitQueue;
  #loop: RebalanceController;

  /** Places all tasks of `web` on n1, as after an outage of the other nodes. */
  constructor(from: TaskTemplate = template(), replicas = 4, parallelism = 1) {
    this.world = nodes(3);
    for (const name of ["n2", "n3"]) this.world.availability(nodeId(name), "pause");
    this.world.deploy("web", replicated(replicas), from, { parallelism });
    this.world.run(20_000);
    const store: Pick<Store, "commit"> = {
      commit: async ({ events }) => {
        this.told.push(...events.map(({ message }) => message));
        return { revision: 1, events: events as readonly DavitEvent[] };
      },
    };
    this.#queue = new CommitQueue({
      store: store as Store,
      clock: this.#clock,
      epoch: 1,
      state: this.world.state,
      revision: 0,
      onFatalError: (error) => expect.fail(error.message),
    });
    this.#loop = this.#start();
  }

  #start(): RebalanceController {
    const loop = new RebalanceController({ ...controllerContext(this.#clock, this.world), queue: this.#queue });
    loop.start();
    return loop;
  }

  activateOtherNodes(): void {
    for (const name of ["n2", "n3"]) this.world.availability(nodeId(name), "active");
  }

  /**
   * Advances time. Returns the highest number of tasks that were not yet healthy at once, and the lowest number of
   * healthy tasks.
   */
  async advance(ms: number): Promise<{ most: number; fewest: number }> {
    const seen = { most: 0, fewest: Number.POSITIVE_INFINITY };
    for (let atMs = 0; atMs < ms; atMs += 10_000) {
      await this.#clock.advance(10_000);
      this.world.run(10_000, () => {
        const live = this.world.live("web");
        const healthy = live.filter((task) => isHealthy(this.world.world(), task)).length;
        seen.most = Math.max(seen.most, live.length - healthy);
        seen.fewest = Math.min(seen.fewest, healthy);
      });
    }
    return seen;
  }

  /** Simulates a coordinator restart with the same data. */
  restart(): void {
    this.#loop.stop();
    this.#loop = this.#start();
  }

  get places(): readonly string[] {
    return placesOf(this.world, "web");
  }
}

describe("a service whose tasks are all on one node", () => {
  test("when all tasks of a service run on one node and other nodes have had capacity for five minutes, tasks move one by one, starting each replacement first", async () => {
    const story = new Scenario(template(), 4, 0);
    await story.advance(10 * MINUTE_MS);
    expect(story.places).toEqual(["n1", "n1", "n1", "n1"]);
    story.activateOtherNodes();
    await story.advance(4.5 * MINUTE_MS);
    expect(story.places).toEqual(["n1", "n1", "n1", "n1"]);
    expect(await story.advance(3 * MINUTE_MS)).toEqual({ most: 1, fewest: 4 });
    expect(story.places).toEqual(["n1", "n1", "n2", "n3"]);
    expect(story.told).toHaveLength(1);
    expect(story.told[0]).toContain(
      "all its tasks are on one node, and other nodes have had free capacity for 5 min: web.",
    );
    await story.advance(30 * MINUTE_MS);
    expect(story.told).toHaveLength(1);
    expectSteadyState(story.world);
  });

  test("a coordinator restart resets the five-minute wait before a service's tasks are automatically rebalanced", async () => {
    const story = new Scenario();
    story.activateOtherNodes();
    await story.advance(4 * MINUTE_MS);
    story.restart();
    await story.advance(4 * MINUTE_MS);
    expect(new Set(story.places)).toEqual(new Set(["n1"]));
    await story.advance(3 * MINUTE_MS);
    expect(new Set(story.places).size).toBe(3);
    expectSteadyState(story.world);
  });

  test("when a service's tasks fail on other nodes, automatic rebalancing tries three times with growing delays and keeps the healthy tasks running", async () => {
    const story = new Scenario();
    story.activateOtherNodes();
    story.world.broken.add("web:v1");
    expect((await story.advance(60 * MINUTE_MS)).fewest).toBe(4);
    expect(story.told).toHaveLength(3);
    expect(story.told[2]).toContain("20 min (attempt 3 of 3)");
    expect(story.places).toEqual(["n1", "n1", "n1", "n1"]);
    expectSteadyState(story.world);
  });

  test("a service is not automatically rebalanced while a node is draining", async () => {
    const story = new Scenario();
    story.world.deploy("other", replicated(1), placing({ constraints: [on("n1")] }));
    story.world.run(5_000);
    const drained = story.world.state.node.get("n2");
    if (drained === undefined) expect.fail("no node");
    story.activateOtherNodes();
    story.world.deploy("left", replicated(1), placing({ constraints: [on("n2")] }));
    story.world.run(5_000);
    const untilMs = story.world.nowMs + 20 * MINUTE_MS;
    story.world.state.node.set("n2", { ...drained, availability: "drain", drainUntilMs: untilMs });
    await story.advance(15 * MINUTE_MS);
    expect(new Set(story.places)).toEqual(new Set(["n1"]));
    await story.advance(10 * MINUTE_MS);
    expect(new Set(story.places)).toEqual(new Set(["n1", "n3"]));
  });

  test("a service is not automatically rebalanced if it writes to a volume or sets rebalance to false", async () => {
    const data = template();
    const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as never;
    const writer = new Scenario({ ...data, container: { ...data.container, mounts } });
    const fixed = new Scenario();
    const key = versionKey("web", 1);
    const version = fixed.world.state.serviceVersion.get(key);
    if (version === undefined) expect.fail("no version");
    fixed.world.state.serviceVersion.set(key, { ...version, spec: { ...version.spec, rebalance: false } });
    for (const story of [writer, fixed]) {
      story.activateOtherNodes();
      await story.advance(20 * MINUTE_MS);
      expect(new Set(story.places)).toEqual(new Set(["n1"]));
      expect(story.told).toEqual([]);
      expectSteadyState(story.world);
    }
  });

  test("a service is not automatically rebalanced if it must run next to another service that keeps its data on that node", async () => {
    const story = new Scenario();
    const data = placing({ with: "web" });
    const mounts = [{ kind: "volume", volume: "cache", target: "/data", readOnly: false }] as never;
    story.world.deploy("cache", replicated(2), { ...data, container: { ...data.container, mounts } });
    story.activateOtherNodes();
    await story.advance(20 * MINUTE_MS);
    expect(new Set(story.places)).toEqual(new Set(["n1"]));
  });
});

function on(name: string) {
  return { attribute: "node.hostname", operator: "==" as const, value: name };
}

test.each([
  ["at once", { keepsHostTies: true }, "n1"],
  ["not if it is from an earlier release", {}, "n2"],
] as const)("a proxy with Docker's socket returns to the node of its service's data: %s", async (_, fields, place) => {
  const app = template({ volume: "data" });
  const story = new Scenario(template(), 0);
  const { world } = story;
  world.volume("data");
  world.deploy("app", replicated(1), { ...app, container: { ...app.container, labels: { "traefik.enable": "true" } } });
  world.run(20_000);
  story.activateOtherNodes();
  const mounts = [{ kind: "bind", source: "/run/docker.sock", target: "/run/docker.sock", readOnly: true }] as const;
  world.deploy("proxy", replicated(1), template({ container: { ...app.container, image: "traefik", mounts } }));
  world.run(20_000);
  expect(placesOf(world, "proxy")).toEqual(["n2"]);
  for (const service of world.state.service.values()) world.state.service.set(service.id, { ...service, ...fields });
  await story.advance(30_000);
  expect(placesOf(world, "proxy")).toEqual([place]);
});
