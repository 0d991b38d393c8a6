// Tests when the coordinator opens and closes the tunnels for the dashboard, and what it reports about each node.

import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { DashboardTunnelController } from "#coordinator/dashboard/tunnel-controller.ts";
import { DavitError } from "#core/base/errors.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

test("the coordinator keeps a dashboard tunnel to each connected node only while the dashboard is enabled and has a certificate", async () => {
  const [clock, model] = [new FakeClock(), new WorldModel()];
  const [current, old] = [model.node("n1"), model.node("n2")];
  const context = controllerContext(clock, model);
  const streams: PassThrough[] = [];
  const controller = new DashboardTunnelController(context, {
    server: { start: async () => () => new PassThrough() },
    agents: {
      dashboardTunnel: async ({ id }) => {
        if (id === old) throw new DavitError("not_found", "the agent has no such endpoint");
        const stream = new PassThrough();
        streams.push(stream);
        return stream;
      },
    },
  });
  const openCount = async (): Promise<number> => {
    context.notify();
    await clock.advance(2_000);
    return streams.filter(({ destroyed }) => !destroyed).length;
  };
  controller.start();
  const cluster = clusterOf(model.state);
  const host = "davit.test";
  model.state.cluster.set(cluster.id, { ...cluster, dashboard: { host, tls: "auto" } });
  expect([await openCount(), controller.statusOf(current).reason]).toEqual([0, "there is no certificate yet"]);
  model.state.certificate.set(host, { id: host, index: 1, source: "internal", hosts: [host], encryptedPem: "x" });
  expect([await openCount(), controller.statusOf(current)]).toEqual([1, { state: "serving" }]);
  expect(controller.statusOf(old)).toMatchObject({ state: "pending" });
  streams[0]?.emit("end");
  expect([await openCount(), streams.length]).toEqual([1, 2]);
  model.presence.set(current, "lost");
  expect([await openCount(), controller.statusOf(current).state]).toEqual([0, "unavailable"]);
  model.presence.set(current, "ready");
  expect(await openCount()).toBe(1);
  model.state.cluster.set(cluster.id, cluster);
  expect([await openCount(), controller.status().failures]).toEqual([0, 0]);
});
