// Tests which images the agent removes from a node and which it keeps.

import { describe, expect, test } from "vitest";
import {
  DISK_FULL_FRACTION,
  ImageCollector,
  KEEP_UNUSED_MS,
  planCollection,
} from "../../workers/agent/tasks/image-collector.ts";
import { AgentWorld, IMAGE, taskAssignmentOf } from "./agent-world.ts";
import { silentLog } from "../fakes/silent-log.ts";

const DAY_MS = 24 * 3_600_000;

describe("the image cleanup plan", () => {
  const used = { "web:v2": 2, "web:v1": 1, "sha256:ab": 0 };

  test("image cleanup removes long-unused images, least recently used first, and never one that is needed", () => {
    expect(planCollection(used, new Set(["web:v1"]), 0, KEEP_UNUSED_MS + 3)).toEqual(["sha256:ab", "web:v2"]);
    expect(planCollection(used, new Set(), 0, KEEP_UNUSED_MS)).toEqual([]);
  });

  test("image cleanup removes unused images immediately when the disk is nearly full", () => {
    expect(planCollection(used, new Set(["web:v2"]), DISK_FULL_FRACTION + 0.01, 3)).toEqual(["sha256:ab", "web:v1"]);
  });
});

describe("an image whose tag now points to another image", () => {
  const OLD = `sha256:${IMAGE}`;

  function collectorOf({ engine, disk, clock, core }: AgentWorld): ImageCollector {
    return new ImageCollector({ engine, disk, clock, core, log: silentLog, diskPath: () => "/" });
  }

  test("an image that lost its tag is removed once no container uses it and its retention time has passed", async () => {
    const world = await new AgentWorld().start();
    const collector = collectorOf(world);
    await world.assign(taskAssignmentOf(1));
    world.engine.putImage(IMAGE, "sha256:new");
    await collector.collect();
    await world.clock.advance(KEEP_UNUSED_MS + DAY_MS);
    await collector.collect();
    expect([...world.engine.localImages.keys()]).toContain(OLD);
    await world.assign();
    await world.clock.advance(60_000);
    await collector.collect();
    await world.clock.advance(KEEP_UNUSED_MS + DAY_MS);
    await collector.collect();
    expect([...world.engine.localImages.values()].map(({ id }) => id)).not.toContain(OLD);
  });

  test("an unused image is kept while it has another tag, which may not belong to davit", async () => {
    const world = await new AgentWorld().start();
    const collector = collectorOf(world);
    await world.assign(taskAssignmentOf(1));
    world.engine.putImage("mine:v1", OLD);
    await world.assign();
    await world.clock.advance(60_000);
    await collector.collect();
    await world.clock.advance(KEEP_UNUSED_MS + DAY_MS);
    await collector.collect();
    expect([...world.engine.localImages.keys()]).toEqual(["mine:v1"]);
  });
});
