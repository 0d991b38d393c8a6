// Tests the cache of candidate nodes that is kept from one task to the next. After any reservations and releases, its
// first candidate must equal the result of ranking all nodes.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { Task } from "#core/model/records.ts";
import { versionKey } from "#core/model/world.ts";
import { ClusterUsage } from "#core/place/cluster-usage.ts";
import { explainPlacement, place } from "#core/place/place.ts";
import { placementRequest } from "#core/place/placement-request.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const move = fc.record({
  service: fc.constantFrom("a", "b", "c"),
  what: fc.constantFrom("place", "place", "place", "without"),
  pick: fc.nat({ max: 50 }),
});

function world(): WorldModel {
  const model = new WorldModel();
  for (let number = 1; number <= 7; number++) model.node(`n${number}`, { zone: `z${number % 2}` });
  model.availability(asId("n7"), "drain");
  const reserving = (cpus: number) => ({
    ...template().resources,
    reservations: { cpus, memoryBytes: 0, generic: {} },
  });
  model.deploy("a", { kind: "replicated", replicas: 3 }, template({ resources: reserving(0.5) }));
  model.deploy("b", { kind: "replicated", replicas: 3 }, template({ resources: reserving(1.5) }));
  const port = { target: 80, published: { from: 8000, to: 8001 }, protocol: "tcp", mode: "host" } as const;
  model.deploy("c", { kind: "replicated", replicas: 3 }, template({ ports: [port] }));
  return model;
}

describe("cached candidate nodes", () => {
  test("the scheduler's cache of candidate nodes returns the best node after any sequence of reservations and releases", async () => {
    await fc.assert(
      fc.property(fc.array(move, { maxLength: 40 }), (moves) => {
        const model = world();
        const cluster = new ClusterUsage(model.state, false);
        const placed: Task[] = [];
        for (const { service: name, what, pick } of moves) {
          const service = model.state.service.get(name);
          const version = model.state.serviceVersion.get(versionKey(name, 1));
          if (service === undefined || version === undefined) return expect.fail("it was deployed");
          const wanted = placementRequest(
            service,
            version,
            { forceUpdateCount: 0, slot: placed.length + 1 },
            new Set(),
          );
          const one = placed[pick % Math.max(1, placed.length)];
          const ask = () => {
            const best = explainPlacement(model.world(), cluster, model.nowMs, wanted).find(({ rank }) => rank === 1);
            const answer = place(model.world(), cluster, model.nowMs, wanted);
            expect("placed" in answer ? answer.placed.nodeId : undefined).toBe(best?.node.id);
            return answer;
          };
          if (what === "without" && one !== undefined) cluster.withoutTask(one, ask);
          else {
            const answer = ask();
            if (!("placed" in answer)) continue;
            const task: Task = {
              id: asId(`t${placed.length}`),
              serviceId: service.id,
              slot: placed.length + 1,
              specVersion: 1,
              forceUpdateCount: 0,
              desired: "running",
              desiredReason: "",
              createdAtMs: placed.length,
              volumes: [],
              weight: 100,
              ...answer.placed,
            };
            cluster.allocate(task, answer.placed.nodeId);
            placed.push(task);
          }
        }
      }),
    );
  });
});
