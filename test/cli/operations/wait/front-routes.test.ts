// Tests that the update of a service succeeds only if the routes in front of it work as before, and what goes back.

import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import type { Task, TaskStatus } from "#core/model/records.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { localProject } from "../../local-project.ts";

const ROUTE = { host: "shop.test", port: 80 };
const WEB = { image: "nginx", "x-davit": { ingress: [ROUTE] } };
const APP = { image: "app:${TAG:-1}" };
const MIGRATED = {
  migrate: APP,
  app: { ...APP, depends_on: { migrate: { condition: "service_completed_successfully" } } },
};

/** Deploys the first version of nginx and an application, and plays their agents. */
async function shop(services: Readonly<Record<string, object>> = {}, protocol = PROTOCOL_VERSION) {
  const { backend, client, write, harness } = await localProject("");
  const { model } = backend;
  for (const { id } of model.state.node.values()) model.useOldAgent(id, protocol);
  const idOf = (name: string) => resolveService(model.state, `shop_${name}`).id;
  const nameOf = ({ serviceId }: Task) => model.state.service.get(serviceId)?.name ?? "";
  const agents = {
    /** The status of each route once a second version runs, and before. */
    after: (_address: string) => 200,
    before: 200,
    asked: new Set<string>(),
    isStarting: (_task: Task) => false,
    extra: (): Partial<TaskStatus> => ({}),
  };
  const firstAskedAtMs = new Map<string, number>();
  const play = (): void => {
    const running = [...model.state.task.values()].filter(
      ({ id }) => model.state.taskStatus.get(id)?.state === "running",
    );
    const isUpdated = running.some((task) => task.specVersion > 1 && nameOf(task) !== "shop_migrate");
    for (const task of running) {
      const { id = "", requests = [] } = taskAssignment(model.state, task).frontRequests ?? {};
      if (!firstAskedAtMs.has(id)) firstAskedAtMs.set(id, model.nowMs);
      const answers = requests.map(({ address }) => {
        const status = isUpdated ? agents.after(address) : agents.before;
        const isLasting = status === 500 && model.nowMs - (firstAskedAtMs.get(id) ?? 0) >= 20_000;
        agents.asked.add(address);
        return { address, status, ...(isLasting && { isLasting }) };
      });
      const listeningPorts = nameOf(task) === "shop_worker" ? [] : [80];
      const end = nameOf(task) === "shop_migrate" && ({ state: "complete", exhausted: true } as const);
      const { healthy, ...status } = model.state.taskStatus.get(task.id) ?? expect.fail("no status");
      const health = healthy === true && !agents.isStarting(task) && { healthy, listeningPorts };
      model.state.taskStatus.set(task.id, {
        ...status,
        ...health,
        frontReply: { id, answers },
        ...end,
        ...agents.extra(),
      });
    }
  };
  const run = (ms: number): void => model.run(ms, play);
  const davit = async (line: string, TAG = "2") => {
    const cli = harness({ env: { TAG } });
    expect(await cli.run(...line.split(" ")), cli.screen).toBe(0);
    model.planUntilIdle();
    play();
  };
  const use = (more: Readonly<Record<string, object | undefined>>): void =>
    write(
      "compose.yaml",
      JSON.stringify({
        name: "shop",
        services: { web: WEB, app: APP, ...services, ...more },
        networks: { back: {} },
        volumes: { data: {} },
      }),
    );
  use({});
  await davit("deploy -d", "1");
  run(30_000);
  return {
    model,
    client,
    agents,
    run,
    davit,
    use,
    progress: (name = "app") => progressView(model.world(), idOf(name), false),
    stateOf: (name = "app") => model.state.rollout.get(idOf(name))?.state,
    questions: () => [...model.state.task.values()].filter((task) => task.desired === "running" && task.frontQuestion),
  };
}

async function updated(status: number, services: Readonly<Record<string, object>> = {}) {
  const site = await shop(services);
  site.agents.after = () => status;
  await site.davit("deploy -d");
  return site;
}

describe("a route in front of an updated service", () => {
  test("is asked beside the start of the new task, and no more once it has answered again", async () => {
    const { model, run, stateOf, questions } = await updated(404);
    expect(questions()).toHaveLength(1);
    expect([...model.state.task.values()].some(({ specVersion, nodeId }) => specVersion === 2 && nodeId)).toBe(true);
    run(20_000);
    expect([stateOf(), questions()]).toEqual(["completed", []]);
  });

  test("sends the service back after 20 s of status 500", async () => {
    const { run, stateOf, progress, questions } = await updated(500);
    run(18_000);
    expect(progress()).toMatchObject({ done: false, message: expect.stringContaining("gives status 500") });
    run(20_000);
    const message = expect.stringContaining("GET shop.test/ at shop_web gives status 500 for 20 s");
    expect(progress()).toMatchObject({ state: "rolled_back", ok: false, message });
    expect([stateOf("web"), questions()]).toEqual(["completed", []]);
  });

  test.each([502, 503, 0])("may give %i until the progress deadline", async (status) => {
    const [late, never] = [await updated(status), await updated(status)];
    for (const { run } of [late, never]) run(590_000);
    late.agents.after = () => 200;
    for (const { run } of [late, never]) run(30_000);
    expect([late.stateOf(), never.stateOf()]).toEqual(["completed", "rolled_back"]);
  });

  test("counts for each of its host names, and through a further network", async () => {
    const web = { ...WEB, "x-davit": { ingress: [ROUTE, { ...ROUTE, host: "api.test" }] } };
    const gateway = { image: "gateway", networks: ["default", "back"] };
    const { agents, run, stateOf } = await updated(200, { web, gateway, app: { ...APP, networks: ["back"] } });
    agents.after = (address) => (address === "api.test/" ? 500 : 200);
    run(40_000);
    expect(stateOf()).toBe("rolled_back");
  });

  test.each([
    ["8080:80", ["localhost:8080/"]],
    ["80:9000", ["localhost:80/"]],
    ["3000", ["localhost:3000/"]],
    ["127.0.0.1:8080:80", []],
    ["8080:80/udp", []],
    ["6379:6379", []],
    ["5000:5000", []],
  ])("may be the published port %s, if that is a web port", async (port, addresses) => {
    const { agents, run, stateOf } = await updated(500, { web: { image: "nginx", ports: [port] } });
    run(60_000);
    expect([[...agents.asked], stateOf()]).toEqual([addresses, addresses.length > 0 ? "rolled_back" : "completed"]);
  });

  test.each([
    [{}, "rolled_back"],
    [{ changedPath: "/data/db" }, "paused"],
  ])("stops a task with data in order to compare it: %j leads to %s", async (dataCheck, outcome) => {
    const { model, run, stateOf } = await updated(500, { app: { ...APP, volumes: ["data:/data"] } });
    run(60_000);
    const task = model.state.task.values().find(({ specVersion }) => specVersion === 2) ?? expect.fail("no task");
    const reason = taskAssignment(model.state, task).frontFailure ?? "";
    expect([stateOf(), reason]).toEqual(["watching", expect.stringContaining("gives status 500")]);
    model.status(task.id, { state: "failed", reason, dataCheck });
    run(20_000);
    expect(stateOf()).toBe(outcome);
  });

  test("pauses at the deadline if a task with data does not end", async () => {
    const { run, stateOf } = await updated(500, { app: { ...APP, volumes: ["data:/data"] } });
    run(700_000);
    expect(stateOf()).toBe("paused");
  });

  test("sends back only the changed services that it can reach", async () => {
    const { run, stateOf } = await updated(500, { api: APP, worker: APP, apart: { ...APP, networks: ["back"] } });
    run(60_000);
    const states = ["app", "api", "worker", "apart"].map((name) => stateOf(name));
    expect(states).toEqual(["rolled_back", "rolled_back", "completed", "completed"]);
  });

  test("pauses a service that says so, and is asked again when that resumes", async () => {
    const app = { ...APP, deploy: { update_config: { failure_action: "pause" } } };
    const { agents, client, davit, run, stateOf, questions } = await updated(500, { app });
    run(40_000);
    expect([stateOf(), questions()]).toEqual(["paused", []]);
    expect((await client("GET /v1/services/{ref}", { ref: "shop_app" })).problem?.hint).toContain("rollback");
    await davit("rollout resume shop_app -d");
    run(10_000);
    expect(stateOf()).toBe("watching");
    agents.after = () => 200;
    run(10_000);
    expect(stateOf()).toBe("completed");
  });

  test("is still expected to work after a second broken version, which goes back to the good one", async () => {
    const { davit, run, client } = await updated(500);
    run(10_000);
    await davit("deploy -d", "3");
    run(60_000);
    expect((await client("GET /v1/services/{ref}", { ref: "shop_app" })).version).toBe(1);
  });

  test("fails a blue-green update after its switch", async () => {
    const app = { ...APP, "x-davit": { update: { strategy: "blue-green", keep: "1h" } } };
    const { run, stateOf } = await updated(500, { app });
    run(40_000);
    expect(stateOf()).toBe("paused");
  });

  test("gets its 20 s only after the other services of the stack have started", async () => {
    const { agents, model, run, stateOf } = await updated(500, { db: { image: "db:${TAG:-1}" } });
    const db = resolveService(model.state, "shop_db").id;
    agents.isStarting = ({ serviceId, specVersion }) => serviceId === db && specVersion === 2;
    run(90_000);
    agents.isStarting = () => false;
    run(15_000);
    agents.after = () => 200;
    run(20_000);
    expect([stateOf(), stateOf("db")]).toEqual(["completed", "completed"]);
  });
});

describe("status 500 at a route does not fail the update", () => {
  test.each([
    ["of a service with a health check", { app: { ...APP, healthcheck: { test: ["CMD", "true"] } } }],
    ["of a service with settle", { app: { ...APP, "x-davit": { settle: "2s" } } }],
    ["behind an address list", { web: { ...WEB, "x-davit": { ingress: [{ ...ROUTE, allow: ["10.0.0.0/8"] }] } } }],
  ])("%s, and the route is not asked", async (_, services) => {
    const { agents, run, stateOf } = await updated(500, services);
    run(20_000);
    expect([stateOf(), agents.asked.size]).toEqual(["completed", 0]);
  });

  type Shop = Awaited<ReturnType<typeof shop>>;
  const sleep = ({ model }: Shop): void => {
    const web = resolveService(model.state, "shop_web");
    model.state.service.set(web.id, { ...web, idleReplicas: 1 });
  };
  test.each<[string, (site: Shop) => unknown]>([
    ["if the route has failed before", ({ agents }) => (agents.before = 500)],
    ["if the route is in maintenance", ({ davit }) => davit("service maintenance on shop_web")],
    ["if the route sleeps", sleep],
    ["if the route is removed", ({ use }) => use({ web: { image: "nginx" } })],
    ["if the route's service is removed", ({ use }) => use({ web: undefined })],
    ["if the image has a health check", ({ agents }) => (agents.extra = () => ({ hasImageCheck: true }))],
  ])("the update completes %s", async (_, prepare) => {
    const site = await shop();
    site.agents.after = () => 500;
    await prepare(site);
    await site.davit("deploy -d");
    site.run(20_000);
    expect([site.stateOf(), site.questions()]).toEqual(["completed", []]);
  });

  test("if the route's agent is too old to ask", async () => {
    const { agents, davit, run, stateOf } = await shop({}, PROTOCOL_VERSION - 1);
    await davit("deploy -d");
    run(20_000);
    expect([stateOf(), agents.asked.size]).toEqual(["completed", 0]);
  });
});

describe("after the migration of a deployment has run", () => {
  test("a service whose old task is gone pauses", async () => {
    const { run, progress } = await updated(500, MIGRATED);
    run(60_000);
    expect(progress()).toMatchObject({ state: "paused", message: expect.stringContaining("shop_migrate has run") });
  });

  test("a service whose old task still serves keeps it", async () => {
    const { model, davit, run, stateOf, progress } = await shop(MIGRATED);
    const [old] = progress().tasks;
    await davit("deploy -d");
    const app = resolveService(model.state, "shop_app").id;
    const newTask = () => model.state.task.values().find((task) => task.serviceId === app && task.specVersion === 2);
    while (newTask() === undefined) run(500);
    model.status(newTask()?.id ?? expect.fail("no task"), { state: "failed", exitCode: 1 });
    run(20_000);
    expect([stateOf(), progress().tasks.map(({ id }) => id)]).toEqual(["rolled_back", [old?.id]]);
  });
});
