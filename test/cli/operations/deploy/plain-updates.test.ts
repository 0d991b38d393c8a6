// Tests what a Compose file without update settings gets, from the command line to the planner: the order, the gaps in
// which requests are held, and what follows a failure.

import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { RoutePropagation } from "#api/views/services/route-propagation.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { asId } from "#core/base/ids.ts";
import type { TaskStatus } from "#core/model/records.ts";
import { FreeMemory } from "#core/plan/view/free-memory.ts";
import { buildIngressSection } from "#core/routes/ingress-routes.ts";
import { plannedGapOf } from "#core/routes/planned-gap.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { proxyConfig } from "#workers/agent/network/ingress/config/proxy-config.ts";
import { localProject } from "../../local-project.ts";

const ROUTE = { "x-davit": { ingress: [{ host: "shop.test", port: 80 }] } };
const DATA = { ...ROUTE, volumes: ["data:/data"] };
const N1 = asId<"node">("n1");
const CRASH = { state: "failed", reason: "exit code 1", exitCode: 1 } as const;
const updateConfig = (keys: object) => ({ deploy: { update_config: keys } });

async function deployed(keys: object, image = "web", files = {}) {
  const project = await localProject("", files);
  const { model } = project.backend;
  /** Runs a command, and lets no time pass. */
  const start = async (...words: string[]) => {
    const cli = project.harness();
    expect(await cli.run(...words, "-d"), cli.screen).toBe(0);
    return cli.screen;
  };
  const deploy = (tag: string, more: object = {}, name = "web") => {
    const services = { [name]: { image: `${image}:${tag}`, ...keys, ...more } };
    project.write("compose.yaml", JSON.stringify({ name: "shop", services, volumes: { data: {} } }));
    return start("deploy");
  };
  const service = () => [...model.state.service.values()][0] ?? expect.fail("there is no service");
  const task = () => model.live(service().id).at(-1) ?? expect.fail("there is no task");
  const gap = () => plannedGapOf(model.state, service(), model.tasks(service().id));
  const isServed = () => model.live(service().id).some(({ id }) => model.state.taskStatus.get(id)?.healthy === true);
  /** Returns the most tasks that ran at once, and whether a request could have been refused. */
  const watch = (forMs = 30_000) => {
    const seen = { most: 0, wasRefused: false };
    const look = (): void => {
      seen.most = Math.max(
        seen.most,
        [...model.state.taskStatus.values()].filter(({ state }) => state === "running").length,
      );
      seen.wasRefused ||= !isServed() && gap() === undefined;
    };
    look();
    model.run(forMs, look);
    return seen;
  };
  /** Lets the new task start, and gives it this status. Returns the rollout's message. */
  const report = (status: Partial<TaskStatus>) => {
    const isStarted = () => task().specVersion === service().version && model.running(service().id).includes(task());
    for (let step = 0; step < 40 && !isStarted(); step++) model.run(500);
    model.status(task().id, status);
    model.planUntilIdle();
    return model.state.rollout.get(service().id)?.message;
  };
  await deploy("v1");
  model.run(30_000);
  return { ...project, model, start, deploy, service, task, gap, watch, report };
}

describe("the order", () => {
  test.each([
    ["starts first: it has no local data", ROUTE],
    [
      "starts first: it has no local data",
      { ports: ["8080:80"], volumes: ["/srv/www:/www:ro", "/etc/localtime:/etc/localtime"] },
    ],
    ["starts first: its configured order says so", updateConfig({ order: "start-first" })],
    ["stops first: it listens on no routed, published or exposed port", { ports: ["53:53/udp"] }],
    ["stops first: it has a port on its host", { ports: [{ target: 80, published: "81-89", mode: "host" }] }],
    ["stops first: it has no network of its own", { network_mode: "host" }],
    ["stops first despite start-first, and requests wait", { ...DATA, ...updateConfig({ order: "start-first" }) }],
    ["requests wait: its configured order says so", { ...ROUTE, ...updateConfig({ order: "stop-first" }) }],
    ["requests wait: it can write to /data", DATA],
    ["requests wait: it writes to /srv/www", { ...ROUTE, volumes: ["/srv/www:/www"] }],
    ["requests wait: it writes to a folder of its host", { ...ROUTE, volumes: ["/run/php:/run/php"] }],
    ["requests wait: it uses Docker", { ...ROUTE, volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"] }],
    ["requests wait: it uses devices", { ...ROUTE, devices: ["/dev/ttyUSB0"] }],
    ["requests wait: it uses devices", { ...ROUTE, privileged: true }],
    ["requests wait: it must never run twice", { "x-davit": { ...ROUTE["x-davit"], on_lease_lost: "stop" } }],
    ["requests wait: no node has room", { ...ROUTE, deploy: { resources: { reservations: { memory: "5g" } } } }],
  ])("the plan says '%s', and the update, a restart and a rollback do so", async (text, keys) => {
    const { deploy, start, watch, gap } = await deployed(keys);
    const expected = { most: text.startsWith("starts") ? 2 : 1, wasRefused: false };
    expect(await deploy("v2")).toContain(text);
    expect(watch()).toEqual(expected);
    for (const command of ["restart", "rollback"]) {
      await start(command);
      expect(watch()).toEqual(expected);
    }
    expect(gap()).toBeUndefined();
  });

  test("an image's volume makes the old task stop first", async () => {
    expect(await (await deployed(ROUTE, "stateful")).deploy("v2")).toContain("it writes to its image's volume /data");
  });

  test("a service with a sidecar stops first", async () => {
    const { davit } = await localProject(
      'web: {image: "web:${TAG:-1}", ports: ["81:80"]}, log: {image: log, network_mode: "service:web"}',
    );
    await davit("deploy -d");
    expect((await davit("deploy -d", { env: { TAG: "2" } })).said).toContain(
      "stops first, and requests wait: it has sidecars",
    );
  });

  test("a task that listens on an exposed port starts first, on the same node", async () => {
    const { model, task, deploy, watch } = await deployed({});
    model.node("n2");
    model.status(task().id, { isListening: true });
    await deploy("v2");
    expect([watch().most, task().nodeId]).toEqual([2, "n1"]);
  });

  test("the plan names the port of a task that listens only where nothing is exposed", async () => {
    const { model, task, deploy } = await deployed({});
    model.status(task().id, { listeningPorts: [3000] });
    expect(await deploy("v2")).toContain("and requests wait: its port 3000 is not routed, published or exposed");
  });

  test("without free memory the old task stops first, unless another node has some", async () => {
    const { model, deploy, watch, task } = await deployed(ROUTE);
    model.measured.set(N1, { cpuFraction: 0, memoryUsedBytes: 7.9e9, diskFreeBytes: 1e11, diskTotalBytes: 1e11 });
    expect(await deploy("v2")).toContain("too little memory");
    expect(watch().most).toBe(1);
    model.node("n2");
    await deploy("v3");
    expect([watch().most, task().nodeId]).toEqual([2, "n2"]);
  });

  test("tasks that start at the same time share the free memory, by their measured sizes", async () => {
    const { model, service, deploy } = await deployed(ROUTE);
    const fits = () =>
      new FreeMemory({ ...model.world(), taskMemoryBytes: new Map([[service().id, 3e9]]) }).fits(service().id, N1);
    expect(fits()).toBe(true);
    await deploy("v2");
    model.planUntilIdle();
    expect(fits()).toBe(false);
  });

  test("writing the order is a change, but a service of an earlier release is unchanged until its next one", async () => {
    const { model, deploy } = await deployed(ROUTE);
    expect(await deploy("v1", updateConfig({ order: "stop-first" }))).toContain(
      "update_config.order automatic → stop-first",
    );
    for (const [
      id,
      {
        spec: { automatic: _, ...spec },
        ...version
      },
    ] of model.state.serviceVersion)
      model.state.serviceVersion.set(id, { ...version, spec });
    expect(await deploy("v1")).toContain("nothing to change");
    expect(await deploy("v2")).toMatch(/image web:v1 → web:v2\n +the new task starts first/);
  });

  test("an order that is set through the API wins", async () => {
    const { client, watch } = await deployed(ROUTE);
    await client("POST /v1/services/{ref}/update", {
      ref: "shop_web",
      body: { image: "web:v2", update: { order: "stop-first" } },
    });
    expect(watch().most).toBe(1);
  });
});

describe("holding requests", () => {
  test("the old task serves other clients until connected nodes hold its requests, and then drains for 5 s", async () => {
    const { model, deploy, task, gap, service } = await deployed(DATA);
    const { id } = task();
    const old = () => model.state.task.get(id) ?? expect.fail();
    model.presence.set(model.node("n2"), "silent");
    model.routesGeneration = 1;
    await deploy("v2");
    model.run(3_000);
    const [endpoint] = buildServiceSection(model.state, service().id, [old()])?.endpoints ?? [];
    expect([old().desired, endpoint?.standing, gap()]).toEqual(["running", "in", { stoppingTaskIds: [id] }]);
    model.progress.set(N1, { routesApplied: 2, assignmentsApplied: 2 });
    model.planUntilIdle();
    expect(taskAssignment(model.state, old())).toMatchObject({ desired: "shutdown", drainMs: 5_000 });
  });

  test("a drain holds the requests of a task that must not run twice", async () => {
    const { model, watch, task } = await deployed({ "x-davit": { ...ROUTE["x-davit"], on_lease_lost: "stop" } });
    model.node("n2");
    model.availability(N1, "drain");
    expect([watch(), task().nodeId]).toEqual([{ most: 1, wasRefused: false }, "n2"]);
  });

  test("a renamed service holds requests, and waits until the old one has left its volume", async () => {
    const { deploy, watch, model, task, gap } = await deployed(DATA);
    await deploy("v1", {}, "app");
    model.planUntilIdle();
    expect(task().waitReason).toBe("the old shop_web.1 on n1 stops first");
    expect([watch(), gap()]).toEqual([{ most: 1, wasRefused: false }, undefined]);
  });

  test("a crash, a lost node, a stop and a start hold nothing", async () => {
    const { deploy, watch, model, task, gap, start } = await deployed(DATA);
    await deploy("v2");
    watch();
    for (const cause of [
      () => model.status(task().id, CRASH),
      () => start("stop"),
      () => start("start"),
      () => model.lose(N1),
    ]) {
      await Promise.resolve(cause());
      model.run(10_000, () => expect(gap()).toBeUndefined());
    }
  });
});

describe("a failed update", () => {
  test("without data, the version that was serving stays, even within its monitor period", async () => {
    const { deploy, watch, task, report, service } = await deployed(ROUTE);
    await deploy("v2");
    watch(3_000);
    const { id } = task();
    await deploy("v3");
    report(CRASH);
    watch();
    expect([service().version, task().id]).toEqual([2, id]);
  });

  test.each([
    ["the data is unchanged", "v2", { ...CRASH, dataCheck: {} }],
    ["the image is the same", "v1", { ...CRASH, dataCheck: { changedPath: "/data/db" } }],
  ])("the old version returns, without another attempt of the new one, if %s", async (_, tag, status) => {
    const { deploy, report, watch, task } = await deployed(DATA);
    await deploy(tag, { environment: { A: "1" } });
    report(status);
    expect([task().specVersion, watch()]).toEqual([1, { most: 1, wasRefused: false }]);
  });

  test.each([
    ["/data/db has changed", { ...CRASH, dataCheck: { changedPath: "/data/db" } }],
    ["the new version may have changed the data", CRASH],
    ["the new task still runs", { healthy: false }],
  ])("it pauses, holding ends and the old image never starts, because %s", async (reason, status) => {
    const { deploy, report, gap, model, task } = await deployed(DATA);
    await deploy("v2");
    expect([report(status), gap()]).toEqual([expect.stringContaining(`version 1, because ${reason}`), undefined]);
    model.status(task().id, { ...CRASH, exhausted: true });
    model.run(30_000);
    expect(task().specVersion).toBe(2);
  });

  describe.each(["./code/app.ts:/app.ts:ro", "./code/app.ts:/app.ts", "./code:/code:ro", "./code:/code"])(
    "with code in %s",
    (mount) => {
      test.each([
        ["new code that has changed the data stays", "new", { changedPath: "/data/db" }, 2],
        ["new code that has left the data alone is rolled back", "new", {}, 1],
        ["the same code is rolled back even after a write", "old", { changedPath: "/data/db" }, 1],
      ])("after a crash of the new task, %s", async (_, code, dataCheck, version) => {
        const { deploy, report, write, service } = await deployed({ volumes: ["data:/data", mount] }, "web", {
          "code/app.ts": "old",
        });
        write("code/app.ts", code);
        await deploy("v1", { environment: { A: "1" } });
        report({ ...CRASH, dataCheck });
        expect(service().version).toBe(version);
      });
    },
  );

  test("if a second attempt is running, its end decides", async () => {
    const { deploy, report } = await deployed(DATA);
    await deploy("v2");
    expect(report({ attempt: 2, dataCheck: {} })).toBe("image web:v1 → web:v2");
    expect(report(CRASH)).toContain("version 2 failed");
  });

  test("a later version does not return past one that has changed the data", async () => {
    const { deploy, report } = await deployed(DATA);
    for (const [tag, dataCheck] of [
      ["v2", { changedPath: "/data/db" }],
      ...[3, 4, 5, 6, 7, 8, 9].map((n) => [`v${n}`, {}] as const),
    ] as const) {
      await deploy(tag);
      expect(report({ ...CRASH, dataCheck })).toContain("did not go back");
    }
  });

  test.each([
    [{ changedPath: "/data/db" }, /^paused: .*version 2 has changed \/data\/db.*rollback --data/],
    [{}, /^paused: [^;]*$/],
  ])("if the old version fails too after a change of a variable, %j is named", async (dataCheck, message) => {
    const { deploy, report } = await deployed(DATA);
    await deploy("v1", { environment: { A: "1" } });
    report({ ...CRASH, dataCheck });
    expect(report(CRASH)).toMatch(message);
  });

  test("a written failure_action wins", async () => {
    const { deploy, report } = await deployed({ ...ROUTE, ...updateConfig({ failure_action: "pause" }) });
    await deploy("v2");
    expect(report(CRASH)).toMatch(/^paused/);
  });

  test.each([
    ["rollback", 1],
    ["rollback web", 1],
    ["service rollback shop_web --to 1", 1],
    ["rollout abort shop_web", 1],
    ["rollout resume shop_web -d", 2],
    ["deploy -d", 3],
  ])("after davit has gone back, 'davit %s' succeeds and leads to version %i", async (line, version) => {
    const { deploy, report, watch, davit, task } = await deployed(ROUTE);
    await deploy("v2");
    report(CRASH);
    watch();
    expect([(await davit(line)).code, task().specVersion]).toEqual([0, version]);
  });
});

test("a deployment waits until a task listens on its route's port, but a later command does not", async () => {
  const { model, task, service } = await deployed(ROUTE);
  const progressAfter = (ms: number) => {
    const world = model.world();
    return new RoutePropagation().apply({ world, revision: 0, nowMs: model.nowMs + ms }, [
      progressView(world, service().id, false),
    ])[0];
  };
  model.status(task().id, { ports: { open: [], closed: [] } });
  expect(progressAfter(0)).toMatchObject({
    done: false,
    message: "waiting for shop.test: no task listens on port 80 yet",
  });
  expect(progressAfter(600_000)?.done).toBe(true);
  model.status(task().id, { ports: { open: [80], closed: [] } });
  expect(progressAfter(0)?.done).toBe(true);
});

test("a first version that does not listen on its route's port fails at the progress deadline", async () => {
  const { model, task, service } = await deployed(ROUTE);
  model.status(task().id, { ports: { open: [], closed: [] } });
  const [world, propagation] = [model.world(), new RoutePropagation()];
  const views = [0, 599_999, 600_000].flatMap((afterMs) =>
    propagation.apply({ world, revision: 0, nowMs: model.nowMs + afterMs }, [progressView(world, service().id, false)]),
  );
  expect(views).toMatchObject([{ done: false }, { done: false }, { done: true, ok: false }]);
});

test.each(["v1", "v2"])(
  "an old task keeps its port until it listens on the route's new one (image %s)",
  async (tag) => {
    const { model, deploy, task, service } = await deployed(ROUTE);
    const ports = () => {
      const [services, ingress] = [buildServiceSection, buildIngressSection].map((build) => [
        build(model.state, service().id, [task()]),
      ]);
      return proxyConfig({ services, ingress, certificates: [] } as never).routes[0]?.servers.map(({ port }) => port);
    };
    model.status(task().id, { ports: { open: [80], closed: [] } });
    await deploy(tag, { "x-davit": { ingress: [{ host: "shop.test", port: 81 }] } });
    expect(ports()).toEqual([80]);
    model.status(task().id, { ports: { open: [80, 81], closed: [] } });
    expect(ports()).toEqual([81]);
  },
);

test("if held requests have waited for a task to be killed, the next plan suggests init", async () => {
  const { model, deploy, task, watch } = await deployed(DATA);
  const { id } = task();
  expect(await deploy("v2")).not.toContain("init: true");
  watch();
  model.status(id, { exitCode: 137 });
  expect(await deploy("v3")).toMatch(/waited 10 s.*init: true/);
  expect(await deploy("v3", { init: true })).not.toContain("init: true");
});

test("status warns of a rollback onto data that a new image has changed", async () => {
  const { deploy, report, davit } = await deployed(DATA);
  await deploy("v2");
  report({ ...CRASH, dataCheck: { changedPath: "/data/db" } });
  expect((await davit("status")).said.replaceAll(/\s+/g, " ")).toContain("may have changed the data");
});
