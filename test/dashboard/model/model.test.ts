// Tests how the dashboard derives its data from the coordinator's responses: the problem list, links, results of
// backups, and graph points.

import { expect, test } from "vitest";
import type { WatchState } from "#contract/cluster/watch.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { lastOperationResult } from "#dashboard/model/backups.ts";
import { applyWatchState } from "#dashboard/model/cluster.ts";
import { routeUrl } from "#dashboard/model/routes.ts";
import { appendPoint } from "#dashboard/model/series.ts";
import { stackStatus } from "#dashboard/model/stacks.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";

test("the dashboard keeps showing a task's failure reason while the task restarts, until it is healthy", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  backend.model.broken.add("web:v1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]));
  backend.run(1_000);
  const tasks = await client("GET /v1/tasks");
  const event = (change: object): WatchState => ({
    revision: 1,
    tasks: { set: tasks.map((task) => ({ ...task, ...change })), removed: [] },
  });
  const again = { state: "running", attempt: 2, reason: "is starting", lastFailure: { reason: "exit code 1" } };
  const trying = applyWatchState(applyWatchState(undefined, event({})), event(again));
  expect([...trying.tasks.values()]).toMatchObject([{ reason: "exit code 1" }]);
  expect([...applyWatchState(trying, event({ ...again, reason: "", healthy: true })).tasks.values()]).toMatchObject([
    { reason: "" },
  ]);
});

test("the dashboard links to an ingress route over HTTP or HTTPS, unless the route has a wildcard or the link could lead to another host", () => {
  const urlOf = (host: string, path = "/", tls = "auto"): string | undefined => routeUrl({ host, path, tls });
  expect(urlOf("shop.example.com", "/api")).toBe("https://shop.example.com/api");
  expect(urlOf("shop.test", "/", "off")).toBe("http://shop.test/");
  for (const host of ["*.example.com", "javascript:alert(1)", "shop.test@other.test", ""])
    expect(urlOf(host)).toBeUndefined();
  expect(urlOf("shop.test", "@other.test")).toBeUndefined();
});

test("the dashboard does not mistake an earlier backup's result for the result of the operation that it is waiting for", () => {
  const volume = { id: "v", name: "data", driver: "local", external: false, nodes: [], index: 1 };
  const subject = { kind: "volume", id: "v", name: "data" } as const;
  const events = [
    { seq: 1, revision: 1, at: "2026-01-01T10:00:00.000Z", type: "volume.backed_up", subject, message: "" },
  ];
  expect(lastOperationResult(volume, events)).toMatchObject({ tone: "good" });
  expect(lastOperationResult({ ...volume, backup: { warnings: ["no hook ran"] } }, events)).toMatchObject({
    tone: "warn",
  });
  expect(lastOperationResult(volume, events, "2026-01-01T11:00:00.000Z")).toBeUndefined();
});

test("a dashboard graph drops old points, and points that lie in the future after the clock was set back", () => {
  const points = [0, 50, 200].map((atSeconds) => ({ atSeconds }));
  expect(appendPoint(points, { atSeconds: 100 }, 60)).toEqual([{ atSeconds: 50 }, { atSeconds: 100 }]);
});

test("a stack whose services are healthy is not shown as healthy while one of them has a problem", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]));
  backend.run(10_000);
  const services = await client("GET /v1/services");
  const statusWith = (name: string): unknown => {
    const problem = { id: "p", severity: "warning", subject: { kind: "service", name } } as ClusterProblem;
    const state = { revision: 1, services: { set: services, removed: [] }, problems: { set: [problem], removed: [] } };
    return stackStatus(applyWatchState(undefined, state), services);
  };
  expect(statusWith("blog_web")).toEqual(["good", "healthy"]);
  expect(statusWith("shop_web")).toEqual(["warn", "has a problem"]);
});
