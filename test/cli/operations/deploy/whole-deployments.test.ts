// Tests that a failed deployment stops, and that one rollback returns the whole stack to the last good one.

import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { createClient } from "#client/client.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { buildIngressSection } from "#core/routes/ingress-routes.ts";
import type { HarnessOptions } from "../../harness.ts";
import { localProject } from "../../local-project.ts";

type Services = Readonly<Record<string, object>>;

const ROUTE = { "x-davit": { ingress: [{ host: "shop.test", port: 80 }] } };
const DATA = { volumes: ["data:/data"] };

async function shop(first: Services) {
  const project = await localProject("");
  const { model } = project.backend;
  const { state } = model;
  const write = (services: Services, more: object = {}): void =>
    project.write(
      "compose.yaml",
      JSON.stringify({ name: "shop", services, volumes: { data: {}, other: {} }, ...more }),
    );
  /** The image `bad` crashes. */
  const send = async (services: Services, more?: object) => {
    write(services, more);
    const cli = project.harness();
    expect(await cli.run("deploy", "-d"), cli.screen).toBe(0);
    return cli.screen;
  };
  const deploy = async (services: Services, more?: object) => {
    const screen = await send(services, more);
    project.backend.run(60_000);
    return screen;
  };
  const serviceOf = (name: string) =>
    state.service.values().find((one) => one.name === `shop_${name}`) ?? expect.fail(`no ${name}`);
  const imageOf = ({ serviceId, specVersion }: { serviceId: string; specVersion: number }) =>
    state.serviceVersion.get(`${serviceId}/${specVersion}`)?.spec.template.container.image;
  const running = () =>
    [...state.task.values()]
      .filter(({ id }) => state.taskStatus.get(id)?.state === "running")
      .map((task) => imageOf(task) ?? "")
      .sort();
  const routed = () => {
    const leaving = [...state.service.values()].filter((one) => one.leaving);
    return [...state.service.values()].flatMap(
      ({ id, name }) => buildIngressSection(state, id, model.tasks(id), leaving)?.routes.map(() => name) ?? [],
    );
  };
  const rollBack = (flags = "", options?: HarnessOptions) => project.davit(`rollback -d ${flags}`.trim(), options);
  const history = () => project.client("GET /v1/stacks/{name}/deployments", { name: "shop" });
  const taskOf = (name: string) => model.live(serviceOf(name).id).at(-1) ?? expect.fail(`${name} has no task`);
  model.broken.add("bad").add("bad:2").add("db:bad");
  await deploy(first);
  return { ...project, model, state, send, deploy, serviceOf, taskOf, running, routed, rollBack, history };
}

describe("a service that has left the file", () => {
  const FIRST = { web: { image: "web:1", depends_on: ["api"], ...ROUTE }, api: { image: "api:1" } };

  test("serves until the rest has passed its monitor period, and lists omit it meanwhile", async () => {
    const { send, model, state, serviceOf, running, client } = await shop(FIRST);
    const [web, api] = [serviceOf("web"), serviceOf("api")];
    expect(await send({ web: { image: "web:2", ...ROUTE } })).toContain("it serves until the rest has succeeded");
    expect((await client("GET /v1/services")).map(({ name }) => name)).toEqual(["shop_web"]);
    model.run(30_000, () => expect(state.service.has(api.id)).toBe(state.rollout.get(web.id)?.state !== "completed"));
    expect(running()).toEqual(["web:2"]);
  });

  test("stays if the rest fails, is named by status, and is part of the stack again after a rollback", async () => {
    const { deploy, running, davit, rollBack, taskOf, serviceOf, client } = await shop(FIRST);
    const task = taskOf("api");
    await deploy({ web: { image: "bad", ...ROUTE } });
    expect(running()).toEqual(["api:1", "web:1"]);
    expect(await client("GET /v1/services")).toHaveLength(2);
    expect((await davit("status")).said).toMatch(
      /shop_api is no longer in the file, but still runs.*stack rollback shop/s,
    );
    expect((await rollBack()).said).toContain("returns to deployment 1");
    expect(taskOf("api").id).toBe(task.id);
    expect(serviceOf("api").leaving).toBeUndefined();
    expect((await davit("status")).said).toContain("no problems");
  });

  test("stays when only another service is deployed after the failure, and goes with the corrected file", async () => {
    const { deploy, running, write, davit } = await shop({ ...FIRST, worker: { image: "worker:1" } });
    await deploy({ web: { image: "bad", ...ROUTE }, worker: { image: "worker:1" } });
    write("compose.yaml", JSON.stringify({ name: "shop", services: { worker: { image: "worker:2" } } }));
    await davit("deploy -d worker");
    expect(running()).toEqual(["api:1", "web:1", "worker:2"]);
    await deploy({ web: { image: "web:2", ...ROUTE }, worker: { image: "worker:2" } });
    expect(running()).toEqual(["web:2", "worker:2"]);
  });

  test("stays while the version that came back only gets other settings", async () => {
    const { deploy, running, davit } = await shop(FIRST);
    await deploy({ web: { image: "bad", ...ROUTE } });
    expect((await davit("service update shop_web --env-add A=1 -d")).code).toBe(0);
    expect(running()).toEqual(["api:1", "web:1"]);
    await davit("service update shop_web --image web:2 -d");
    expect(running()).toEqual(["web:2"]);
  });

  test("waits for an update that corrects the failed service, and is no problem meanwhile", async () => {
    const { deploy, harness, model, serviceOf } = await shop(FIRST);
    const progress = () => progressView(model.world(), serviceOf("api").id, false);
    await deploy({ web: { image: "bad", ...ROUTE } });
    expect(progress().message).toBe("it still runs, because the deployment has not succeeded");
    await harness().run("service", "update", "shop_web", "--image", "web:2", "-d");
    expect(progress()).toMatchObject({ done: false, message: "it serves until the rest has succeeded" });
  });

  test("stops at once if it is a worker", async () => {
    const { deploy, running } = await shop({ web: { image: "web:1", ...ROUTE }, worker: { image: "worker:1" } });
    await deploy({ web: { image: "bad", ...ROUTE } });
    expect(running()).toEqual(["web:1"]);
  });

  test("keeps its network for as long as it runs, and gets it back with a rollback", async () => {
    const services = { web: { image: "web:1", ...ROUTE }, api: { image: "api:1", expose: [80], networks: ["back"] } };
    const { deploy, state, rollBack } = await shop({ web: services.web });
    const networks = () => [...state.network.values()].map(({ name, internal }) => `${name} ${internal}`).sort();
    await deploy(services, { networks: { back: { internal: true } } });
    const both = networks();
    await deploy({ web: { image: "bad", ...ROUTE } });
    expect(networks()).toEqual(both);
    await deploy({ web: { image: "web:2", ...ROUTE } });
    expect(networks()).toHaveLength(1);
    expect((await rollBack()).said).toContain("+ network shop_back");
    expect(networks()).toEqual(both);
  });

  test("stops first if a new service needs its room", async () => {
    const big = { deploy: { resources: { reservations: { memory: "5g" } } }, ...ROUTE };
    const { deploy, running } = await shop({ web: { image: "web:1", ...big } });
    await deploy({ app: { image: "web:2", ...big } });
    expect(running()).toEqual(["web:2"]);
  });

  test("stays if the new service fits nowhere anyway", async () => {
    const { deploy, running } = await shop({ web: { image: "web:1", ...ROUTE } });
    await deploy({
      app: { image: "web:2", deploy: { placement: { constraints: ["node.hostname == n9"] } }, ...ROUTE },
    });
    expect(running()).toEqual(["web:1"]);
  });
});

describe("a renamed service", () => {
  test("gets its route once it is healthy, and only one service has the route at any time", async () => {
    const { send, model, routed, state, taskOf } = await shop({ web: { image: "web:1", ...ROUTE } });
    expect(await send({ app: { image: "web:2", ...ROUTE } })).not.toContain("another project");
    model.run(30_000, () => {
      expect(routed()).toHaveLength(1);
      if (state.taskStatus.get(taskOf("app").id)?.healthy !== true) expect(routed()).toEqual(["shop_web"]);
    });
    expect(routed()).toEqual(["shop_app"]);
  });

  test("leaves the route with the old one if it crashes, and a rollback removes it", async () => {
    const { deploy, routed, rollBack, state } = await shop({ web: { image: "web:1", ...ROUTE } });
    await deploy({ app: { image: "bad", ...ROUTE } });
    expect(routed()).toEqual(["shop_web"]);
    expect((await rollBack()).code).toBe(0);
    expect([...state.service.values()].map(({ name }) => name)).toEqual(["shop_web"]);
  });

  test("leaves the route with the old one if another service fails, and lists the route once", async () => {
    const { deploy, routed, client } = await shop({ web: { image: "web:1", ...ROUTE }, api: { image: "api:1" } });
    await deploy({ app: { image: "web:2", ...ROUTE }, api: { image: "bad" } });
    expect(routed()).toEqual(["shop_web"]);
    expect(await client("GET /v1/ingress")).toMatchObject([{ service: "shop_web" }]);
  });

  test("gives the route back if it crashes while it is monitored", async () => {
    const { send, model, routed, taskOf, running } = await shop({ web: { image: "web:1", ...ROUTE } });
    await send({ app: { image: "web:2", ...ROUTE } });
    model.run(3_000);
    expect(routed()).toEqual(["shop_app"]);
    model.broken.add("web:2");
    model.status(taskOf("app").id, { state: "failed", healthy: false, reason: "exit code 1" });
    model.run(30_000);
    expect([routed(), running()]).toEqual([["shop_web"], ["web:1"]]);
  });

  test("gives its port back to the old one if it crashes", async () => {
    const { deploy, running, serviceOf, history } = await shop({ web: { image: "web:1", ports: ["81:80"] } });
    const { id, address } = serviceOf("web");
    expect(await deploy({ app: { image: "bad", ports: ["81:80"] } })).toContain(
      "first, because shop_app needs its port",
    );
    expect(running()).toEqual(["web:1"]);
    expect(serviceOf("web")).toMatchObject({ id, address, ports: [{ published: 81 }] });
    expect(await history()).toMatchObject([{ number: 2, outcome: "failed" }, { number: 1 }]);
    await deploy({ app: { image: "web:2", ports: ["81:80"] } });
    expect(running()).toEqual(["web:2"]);
  });

  test("gives its port back to an old one that was still being monitored", async () => {
    const { send, deploy, model, running } = await shop({ web: { image: "web:1", ports: ["81:80"] } });
    await send({ web: { image: "web:2", ports: ["81:80"] } });
    model.run(4_000);
    await deploy({ app: { image: "bad", ports: ["81:80"] } });
    expect(running()).toEqual(["web:2"]);
  });

  test.each([
    [{}, ["db:1"]],
    [{ changedPath: "/data/db" }, []],
  ])("with the data check %j, the old one's tasks are %j", async (dataCheck, images) => {
    const { deploy, model, state, taskOf, running, rollBack } = await shop({ db: { image: "db:1", ...DATA } });
    await deploy({ postgres: { image: "db:bad", ...DATA } });
    expect(taskAssignment(state, taskOf("postgres")).watchesData).toBe(true);
    model.status(taskOf("postgres").id, { dataCheck });
    model.run(30_000);
    expect(running()).toEqual(images);
    await rollBack();
    expect(running()).toEqual(["db:1"]);
  });
});

describe("an update whose dependency fails", () => {
  const web = (image: string) => ({ image, depends_on: ["api"], ...ROUTE });

  test("does not begin if the dependency has gone back, until a deployment corrects that", async () => {
    const { deploy, running } = await shop({ web: web("web:1"), api: { image: "api:1" } });
    await deploy({ web: web("web:2"), api: { image: "bad" } });
    expect(running()).toEqual(["api:1", "web:1"]);
    await deploy({ web: web("web:2"), api: { image: "api:1" } });
    expect(running()).toEqual(["api:1", "web:2"]);
  });

  test("does not begin if the dependency is new, and a rollback removes that", async () => {
    const { send, model, taskOf, running, rollBack, state } = await shop({ web: { image: "web:1", ...ROUTE } });
    await send({ web: web("web:2"), api: { image: "api:1" } });
    model.run(500);
    expect(running()).toEqual(["api:1", "web:1"]);
    model.broken.add("api:1");
    model.status(taskOf("api").id, { state: "failed", reason: "exit code 1" });
    model.run(200_000);
    expect(running()).toEqual(["web:1"]);
    await rollBack();
    expect(state.service.size).toBe(1);
  });

  test("begins after two minutes if the dependency runs and is not healthy, because that may need the update", async () => {
    const { deploy, model, running } = await shop({ web: { image: "web:1", ...ROUTE } });
    await deploy({ web: web("web:2"), api: { image: "hanging" } });
    expect(running()).toEqual(["hanging", "web:1"]);
    model.run(70_000);
    expect(running()).toEqual(["hanging", "web:2"]);
  });
});

describe("a task that fails while a service that it calls restarts", () => {
  const release = (password: string) => ({
    redis: { image: "redis", environment: { password }, "x-davit": { settle: "8s" } },
    worker: { image: "worker:1", environment: { URL: `redis://:${password}@redis:6379` } },
  });

  test.each([
    [1, 2],
    [2, 1],
  ])("after %i crashes, the last of which may come later, has version %i", async (crashes, version) => {
    const { send, model, taskOf, serviceOf } = await shop(release("old"));
    await send(release("new"));
    model.run(4_000);
    const crash = () =>
      model.status(taskOf("worker").id, { state: "failed", healthy: undefined as never, reason: "exit code 1" });
    expect(taskOf("worker").specVersion).toBe(2);
    crash();
    model.broken.add("worker:1");
    model.run(10_000);
    model.broken.delete("worker:1");
    model.run(2_000);
    if (crashes === 2) crash();
    model.run(30_000);
    expect([serviceOf("redis").version, serviceOf("worker").version]).toEqual([2, version]);
  });
});

describe("davit rollback", () => {
  const release = (web: string, worker: string) => ({ web: { image: web, ...ROUTE }, worker: { image: worker } });

  test.each([
    ["the same release", release("bad", "worker:2")],
    ["another release", release("bad:2", "worker:3")],
  ])("returns to the last good deployment after a failure and %s that fails, and only once", async (_, second) => {
    const { deploy, rollBack, running } = await shop(release("web:1", "worker:1"));
    await deploy(release("bad", "worker:2"));
    await deploy(second);
    expect((await rollBack()).code).toBe(0);
    expect(running()).toEqual(["web:1", "worker:1"]);
    expect(await rollBack()).toMatchObject({ code: 4, said: expect.stringContaining("already rolled back") });
  });

  test.each([
    ["a script", "", {}, 4],
    ["a script with --yes", "--yes", {}, 0],
    ["a terminal that agrees", "", { isTerminal: true, answers: ["y"] }, 0],
    ["a terminal that declines", "", { isTerminal: true, answers: ["n"] }, 4],
  ])("undoes an earlier change to another service only with consent: %s", async (_, flags, options, expected) => {
    const { deploy, rollBack, running } = await shop(release("web:1", "worker:1"));
    await deploy(release("bad", "worker:2"));
    await deploy(release("bad:2", "worker:2"));
    const { code, said } = await rollBack(flags, options);
    expect([code, running()]).toEqual([expected, ["web:1", expected === 0 ? "worker:1" : "worker:2"]]);
    expect(said.replaceAll(/\s+/g, " ")).toContain("must also return shop_worker from version 2 to 1");
  });

  test("of the API goes further with all=true", async () => {
    const { deploy, client } = await shop({ web: { image: "web:1" } });
    await deploy({ web: { image: "web:2" }, db: { image: "db:1", ...DATA } });
    const rollBack = (all: boolean) => client("POST /v1/stacks/{name}/rollback", { name: "shop", all });
    await expect(rollBack(false)).rejects.toMatchObject({ kind: "rollback_goes_further" });
    expect(await rollBack(true)).toMatchObject({ returnsTo: { number: 1 } });
  });

  test.each(["rollback -d --yes", "rollback web -d"])("is refused if nothing has worked before: %s", async (line) => {
    const { deploy, davit, running } = await shop({ web: { image: "bad" } });
    await deploy({ web: { image: "web:2" } });
    expect(await davit(line)).toMatchObject({ code: 4, said: expect.stringContaining("deploy a corrected file") });
    expect(running()).toEqual(["web:2"]);
  });

  test("brings back a removed service with its address, replicas, secret and data, and leaves the others", async () => {
    const cache = { image: "stateful:1", secrets: ["key"] };
    const secrets = { secrets: { key: { file: "release" } } };
    const { deploy, davit, rollBack, serviceOf, taskOf, state, running } = await shop({ web: { image: "web:1" } });
    await deploy({ web: { image: "web:2" }, cache }, secrets);
    await davit("scale cache=2 -d");
    const [{ id, address }, volumes] = [serviceOf("cache"), state.taskStatus.get(taskOf("cache").id)?.imageVolumes];
    await deploy({ web: { image: "web:2" } });
    await davit("deploy -d -p other");
    await rollBack();
    expect(running()).toEqual(["stateful:1", "stateful:1", "web:2", "web:2"]);
    expect(serviceOf("cache")).toMatchObject({ id, address });
    expect(taskOf("cache").imageVolumes).toEqual(volumes);
  });

  test("starts a service's old version only when the dependency that returns is healthy", async () => {
    const { deploy, harness, model, running, state, taskOf } = await shop({
      web: { image: "web:1", depends_on: ["api"], ...ROUTE },
      api: { image: "api:1" },
    });
    await deploy({ web: { image: "web:2", ...ROUTE } });
    await harness().run("rollback", "-d");
    model.run(30_000, () => {
      if (state.taskStatus.get(taskOf("api").id)?.healthy !== true) expect(running()).not.toContain("web:1");
    });
    expect(running()).toEqual(["api:1", "web:1"]);
  });

  test("refuses to bring back a service whose secret or port is gone", async () => {
    const api = { image: "api:1", secrets: ["key"], ports: ["81:80"] };
    const { deploy, davit, rollBack, write } = await shop({ web: { image: "web:1" } });
    await deploy({ web: { image: "web:1" }, api }, { secrets: { key: { file: "release" } } });
    await deploy({ web: { image: "web:1" } });
    write("other.yaml", 'services: {web: {image: web, ports: ["81:80"]}}');
    await davit("deploy -d -p other -f other.yaml");
    expect((await rollBack()).said).toContain("already published by other_web");
    await davit("stack rm other -d --yes");
    expect((await davit("secret rm shop_key")).code).toBe(0);
    expect((await rollBack()).said).toContain("uses the secret shop_key, which has been removed");
  });

  test("of a confined token brings back no service that lacks a grant", async () => {
    const { deploy, client, url, running } = await shop({
      web: { image: "web:1" },
      api: { image: "api:1", privileged: true },
    });
    await deploy({ web: { image: "web:1" } });
    const { token } = await client("POST /v1/tokens", {
      body: { name: "ci", role: "deployer", stack: "shop", confined: true },
    });
    const rollback = createClient({ kind: "url", url, token })("POST /v1/stacks/{name}/rollback", { name: "shop" });
    await expect(rollback).rejects.toMatchObject({ code: "forbidden" });
    expect(running()).toEqual(["web:1"]);
  });

  test("removes an added service with data only with consent", async () => {
    const { deploy, rollBack, running } = await shop({ web: { image: "web:1" } });
    await deploy({ web: { image: "web:2" }, db: { image: "db:1", ...DATA }, worker: { image: "worker:1" } });
    expect((await rollBack()).said).toContain("must also remove shop_db");
    expect(running()).toEqual(["db:1", "web:2", "worker:1"]);
    await rollBack("--yes");
    expect(running()).toEqual(["web:1"]);
  });

  test("keeps the last good deployment and its versions through any number of failures", async () => {
    const { deploy, rollBack, running, history } = await shop(release("web:1", "worker:1"));
    for (let number = 2; number < 15; number++) await deploy(release("bad", `worker:${number}`));
    expect((await history()).map(({ number }) => number)).toEqual([14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 1]);
    await rollBack();
    expect(running()).toEqual(["web:1", "worker:1"]);
  });

  test("stays the remedy of a failed deployment after a change of another service, and leaves no note behind", async () => {
    const { deploy, davit, running } = await shop({ ...release("web:1", "worker:1"), blog: { image: "blog:1" } });
    await deploy({ ...release("bad", "worker:2"), blog: { image: "blog:1" } });
    await davit("service update shop_blog --image blog:2 -d");
    expect((await davit("status")).said.replaceAll(/\s+/g, " ")).toContain("davit stack rollback shop --yes");
    await davit("stack rollback shop --yes -d");
    expect([running(), (await davit("status")).said]).toEqual([
      ["blog:1", "web:1", "worker:1"],
      expect.stringContaining("no problems"),
    ]);
    await deploy({ ...release("web:1", "worker:1"), blog: { image: "blog:3" } });
    expect((await davit("deploy")).said).not.toContain("rolled back");
  });

  test("names all that it must undo besides the last deployment, and one command makes one deployment", async () => {
    const { deploy, davit, write, rollBack, routed, history } = await shop({
      web: { image: "web:1", ...ROUTE },
      api: { image: "api:1" },
    });
    await deploy({ app: { image: "web:2", ...ROUTE }, api: { image: "bad" } });
    write("compose.yaml", JSON.stringify({ name: "shop", services: { api: { image: "api:2" } } }));
    await davit("deploy -d api");
    expect([await history(), routed()]).toMatchObject([[{ number: 3 }, {}, {}], ["shop_app"]]);
    expect((await rollBack()).said).toContain("must also remove shop_app");
    await rollBack("--yes");
    expect(routed()).toEqual(["shop_web"]);
  });

  test("finishes the rollback of one service, instead of undoing it", async () => {
    const { deploy, davit, rollBack, running } = await shop(release("web:1", "worker:1"));
    await deploy(release("web:2", "worker:2"));
    await davit("rollback web -d");
    await rollBack();
    expect(running()).toEqual(["web:1", "worker:1"]);
  });

  test("works for a stack without records, and keeps the services that its last deployment added", async () => {
    const { deploy, state, rollBack, running } = await shop(release("web:1", "worker:1"));
    await deploy({ ...release("bad", "worker:2"), added: { image: "added:1" } });
    state.deployment.clear();
    await rollBack();
    expect(running()).toEqual(["added:1", "web:1", "worker:1"]);
  });

  test.each([
    [{}, ["kv:2"]],
    [{ changedPath: "/data/dump" }, []],
  ])("that fails with the data check %j leaves %j running", async (dataCheck, images) => {
    const { deploy, model, harness, taskOf, running, davit } = await shop({ kv: { image: "kv:1", ...DATA } });
    await deploy({ kv: { image: "kv:2", ...DATA } });
    await harness().run("rollback", "-d");
    while (!running().includes("kv:1")) model.run(500);
    model.broken.add("kv:1");
    model.status(taskOf("kv").id, { state: "failed", reason: "exit code 1", dataCheck });
    model.run(30_000);
    expect(running()).toEqual(images);
    const bothCommands = /davit service rollback shop_kv --to 2.*davit volume restore shop_data/s;
    expect(bothCommands.test((await davit("status")).said.replaceAll(/\s+/g, " "))).toBe(images.length === 0);
  });
});

test("an update that begins while nodes are connecting to a new coordinator still starts its new task first", async () => {
  const { send, model, running } = await shop({ web: { image: "web:1", ...ROUTE } });
  const late = model.node("n2");
  model.presence.set(late, "silent");
  model.connecting.add(late);
  await send({ web: { image: "hanging", ...ROUTE } });
  model.run(3_000);
  model.connecting.clear();
  model.lose(late);
  model.run(20_000);
  expect(running()).toEqual(["hanging", "web:1"]);
});

describe("the history of a stack", () => {
  test("lists each deployment with its outcome, marks the target of a rollback, and omits scaling", async () => {
    const { deploy, davit, history } = await shop({ web: { image: "web:1" }, worker: { image: "worker:1" } });
    await deploy({ web: { image: "web:1", deploy: { replicas: 2 } }, worker: { image: "worker:1" } });
    await davit("service update shop_worker --image worker:2 -d");
    await deploy({ web: { image: "bad" } });
    expect((await history()).map(({ by }) => by)).toEqual(["socket", "socket", "socket"]);
    expect((await davit("rollout history")).said.split("\n").slice(1, 4)).toEqual([
      expect.stringMatching(/^3 .*failed: web +web v1 → v2 \(back to v1\), worker removed$/),
      expect.stringMatching(/^2 < .*succeeded +worker v1 → v2$/),
      expect.stringMatching(/^1 .*succeeded +web added, worker added$/),
    ]);
  });

  test("ends with the stack", async () => {
    const { deploy, davit, state } = await shop({ web: { image: "web:1" }, worker: { image: "worker:1" } });
    await deploy({ web: { image: "web:1" } });
    await davit("down -d");
    expect([state.deployment.size, state.serviceVersion.size]).toEqual([0, 0]);
  });

  test("is hidden from the confined token of another stack", async () => {
    const { client, url } = await shop({ web: { image: "web:1" } });
    const historyFor = async (stack: string) => {
      const { token } = await client("POST /v1/tokens", {
        body: { name: stack, role: "deployer", stack, confined: true },
      });
      return await createClient({ kind: "url", url, token })("GET /v1/stacks/{name}/deployments", { name: "shop" });
    };
    expect(await historyFor("shop")).toHaveLength(1);
    await expect(historyFor("blog")).rejects.toThrow("there is no stack");
  });
});
