// What the page makes of the coordinator's answers: problems, differences, points of graphs.

import { expect, test } from "vitest";
import type { WatchState } from "../../src/contract/watch.ts";
import { applied } from "../../src/dashboard/model/cluster.ts";
import { differences } from "../../src/dashboard/model/differences.ts";
import { problemsOf } from "../../src/dashboard/model/problems.ts";
import { withPoint } from "../../src/dashboard/model/series.ts";
import { deploy, serve } from "../api/serving.ts";
import { serviceOf, stackOf } from "../fakes/stacks.ts";

test("the reason of a failure stays during the next attempt, until the task is healthy", async () => {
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
  const again = { state: "running", attempt: 2, reason: "" };
  const trying = applied(applied(undefined, event({})), event(again));
  expect([...trying.tasks.values()]).toMatchObject([{ reason: "exit code 1" }]);
  expect([...applied(trying, event({ ...again, healthy: true })).tasks.values()]).toMatchObject([{ reason: "" }]);
});

test("a job whose run finds no node is a problem", async () => {
  const { client, backend } = await serve();
  const { template } = serviceOf("shop", "seed");
  backend.model.deploy("seed", { kind: "replicated-job", completions: 1, concurrency: 1 }, template);
  backend.run(1_000);
  const [jobs, tasks] = [await client("GET /v1/jobs"), await client("GET /v1/tasks")];
  const cluster = applied(undefined, {
    revision: 1,
    jobs: { set: jobs, removed: [] },
    tasks: { set: tasks, removed: [] },
  });
  expect(problemsOf(cluster, 0)).toMatchObject([{ name: "seed", why: [expect.stringContaining("node")] }]);
});

test("failed backups and certificates that expire are problems, the worst first", () => {
  const day = (number: number): string => new Date(number * 86_400_000).toISOString();
  const own = { source: "own", state: "valid", hosts: [], index: 1 } as const;
  const backup = { failures: [{ kind: "backup", at: day(0), message: "no space" }] } as const;
  const cluster = applied(undefined, {
    revision: 1,
    volumes: {
      removed: [],
      set: [{ id: "v", name: "data", driver: "local", external: false, nodes: [], index: 1, backup }],
    },
    certificates: {
      removed: [],
      set: [-1, 13, 15].map((left) => ({ ...own, name: `in ${left}`, notAfter: day(left) })),
    },
  });
  expect(problemsOf(cluster, 0).map(({ name, what }) => `${name} ${what}`)).toEqual([
    "in -1 has expired",
    "data has data at risk",
    "in 13 expires soon",
  ]);
});

test("differences name each changed, removed and added setting", () => {
  const before = serviceOf("shop", "web", { env: { A: "1" } });
  expect(differences(before, serviceOf("shop", "web", { image: "web:v2", env: { B: "" } }))).toEqual([
    { path: "container.image", before: "web:v1", after: "web:v2" },
    { path: "container.env.A", before: "1" },
    { path: "container.env.B", after: "" },
  ]);
});

test("a graph forgets old points, and those of a clock that was set back", () => {
  const points = [0, 50, 200].map((atSeconds) => ({ atSeconds }));
  expect(withPoint(points, { atSeconds: 100 }, 60)).toEqual([{ atSeconds: 50 }, { atSeconds: 100 }]);
});
