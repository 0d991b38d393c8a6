// Tests the Docker API's services and tasks against davit's own API: both show the same objects.

import { describe, expect, test } from "vitest";
import type { DavitClient } from "#client/types.ts";
import { PULL_DIGEST } from "#docker-api/conventions.ts";
import type { SwarmService, SwarmServiceSpec, SwarmTask } from "#docker-api/swarm-types.ts";
import { stack } from "#test/api/confined/set-up.ts";
import { deploy } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { deployStack, DockerClient, plainService, serveDocker, withContainer } from "./serving.ts";

const replicas = (Replicas: number) => (spec: SwarmServiceSpec) => ({ ...spec, Mode: { Replicated: { Replicas } } });
const forced = (spec: SwarmServiceSpec) => ({ ...spec, TaskTemplate: { ...spec.TaskTemplate, ForceUpdate: 1 } });
const upToDate = (docker: DockerClient, service: string): Promise<readonly SwarmTask[]> =>
  docker.list("/tasks", { service: [service], "_up-to-date": ["true"] });

describe("services", () => {
  test("a created service runs without a stack, and can be scaled and removed", async () => {
    const { docker, client, backend } = await serveDocker();
    const ports = { EndpointSpec: { Ports: [{ TargetPort: 80 }] } };
    const { ID } = await docker.call<SwarmService>("POST /services/create", plainService("web", {}, ports));
    await docker.update("web", replicas(3));
    backend.run(10_000);
    expect(await client("GET /v1/services")).toMatchObject([{ id: ID, name: "web", healthy: 3, version: 1 }]);
    expect(await client("GET /v1/stacks")).toEqual([]);
    expect(await docker.call("GET /services?status=true")).toMatchObject([
      { ID, ServiceStatus: { RunningTasks: 3, DesiredTasks: 3 }, Endpoint: { Ports: [{ PublishedPort: 30_000 }] } },
    ]);
    const tasks = await upToDate(docker, ID);
    expect(tasks.map(({ Slot, Status }) => `${Slot} ${Status.State}`)).toEqual(["1 running", "2 running", "3 running"]);
    expect(await docker.refusal("POST /services/create", plainService("web"))).toContain(
      "409 cannot create service web",
    );
    await docker.call("DELETE /services/web");
    backend.run(1);
    expect(await docker.refusal("GET /services/web")).toBe("404 service web not found");
    expect(await docker.call("GET /tasks")).toEqual([]);
  });

  test("a service without a name gets one", async () => {
    const { docker } = await serveDocker();
    await docker.call("POST /services/create", plainService(""));
    expect((await docker.service("service-abc")).Spec.Name).toBe("service-abc");
  });

  test("two services without a stack cannot publish the same port", async () => {
    const { docker } = await serveDocker();
    const ports = { EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8_080 }] } };
    await docker.call("POST /services/create", plainService("a", {}, ports));
    await docker.update("a", (spec) => withContainer(spec, { Env: ["A=1"] }));
    expect(await docker.refusal("POST /services/create", plainService("b", {}, ports))).toMatch(/^409 .*8080/);
  });

  test("an update with an earlier version, another name or another mode is refused", async () => {
    const { docker } = await serveDocker();
    await docker.call("POST /services/create", plainService("web"));
    await docker.update("web", replicas(2));
    const update = (version: number, spec: object) =>
      docker.refusal(`POST /services/web/update?version=${version}`, spec);
    expect(await update(1, plainService("web"))).toContain("409 update out of sequence");
    expect(await update(2, plainService("other"))).toContain("400 cannot update web: its name and its stack");
    expect(await update(2, plainService("web", {}, { Mode: { Global: {} } }))).toContain("its mode cannot change");
  });

  test("a waiting client sees only the new tasks of an update, and no status of an earlier update", async () => {
    const { docker, backend } = await serveDocker();
    await docker.call("POST /services/create", plainService("web"));
    backend.run(10_000);
    const image = (spec: SwarmServiceSpec) => withContainer(spec, { Image: "web:v2" });
    for (const change of [image, forced]) {
      await docker.update("web", change);
      expect([await upToDate(docker, "web"), (await docker.service("web")).UpdateStatus]).toEqual([[], undefined]);
      backend.run(60_000);
      expect(await upToDate(docker, "web")).toMatchObject([{ Spec: { ContainerSpec: { Image: "web:v2" } } }]);
      expect((await docker.service("web")).UpdateStatus?.State).toBe("completed");
    }
    await docker.update("web", replicas(2));
    expect((await docker.service("web")).UpdateStatus).toBeUndefined();
    await docker.update("web", (spec) => spec, "&rollback=previous");
    expect((await docker.service("web")).Spec.TaskTemplate?.ContainerSpec?.Image).toBe("web:v1");
  });

  test("a task that cannot be placed says why", async () => {
    const { docker, backend } = await serveDocker();
    const TaskTemplate = { Placement: { Constraints: ["node.labels.zone==a"] } };
    await docker.call("POST /services/create", plainService("web", {}, { TaskTemplate }));
    backend.run(1_000);
    const [task] = await upToDate(docker, "web");
    expect(task?.Status).toMatchObject({ State: "pending", Err: expect.stringContaining("label zone=a") });
  });

  test("the error of a task has no control characters, although it quotes the container", async () => {
    const { docker, backend } = await serveDocker();
    await docker.call("POST /services/create", plainService("web"));
    backend.run(1_000);
    for (const { id } of backend.model.state.task.values())
      backend.model.status(id, { state: "failed", reason: "\u001b[2Jhi\rok" });
    backend.notifyChange();
    expect((await upToDate(docker, "web"))[0]?.Status.Err).toBe(" [2Jhi ok");
  });

  test("constraints come back as they were written, because docker removes one by its text", async () => {
    const { docker, client } = await serveDocker();
    const Constraints = ["node.labels.a==1", "node.labels.b == 2"];
    await docker.call(
      "POST /services/create",
      plainService("web", {}, { TaskTemplate: { Placement: { Constraints } } }),
    );
    const { Spec } = await docker.service("web");
    expect([Spec.Labels, Spec.TaskTemplate?.Placement]).toEqual([{}, { Constraints }]);
    await docker.update("web", (spec) => ({ ...spec, TaskTemplate: { ...spec.TaskTemplate, Placement: {} } }));
    const { labels, template } = (await client("GET /v1/services/{ref}", { ref: "web" })).spec;
    expect([labels, template.placement.constraints]).toEqual([{}, []]);
  });

  test("a job has the fields that the docker CLI waits with, and a forced update starts another run", async () => {
    const { docker, client, backend } = await serveDocker();
    const Mode = { ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 3 } };
    await docker.call("POST /services/create", plainService("seed", {}, { Mode }));
    backend.run(1_000);
    expect(await docker.service("seed")).toMatchObject({ Spec: { Mode }, JobStatus: { JobIteration: {} } });
    expect(await docker.call("GET /services?status=1")).toMatchObject([{ ServiceStatus: { DesiredTasks: 2 } }]);
    const tasks = await upToDate(docker, "seed");
    expect(tasks.map(({ Slot, DesiredState }) => `${Slot} ${DesiredState}`)).toEqual([
      "undefined complete",
      "1 complete",
    ]);
    await docker.update("seed", forced);
    backend.run(1_000);
    expect(await client("GET /v1/jobs")).toMatchObject([{ lastRun: { number: 2 } }]);
  });

  test("scaling a job starts another run, and a new label does not", async () => {
    const { docker, client, backend } = await serveDocker();
    const modeOf = (TotalCompletions: number) => ({ ReplicatedJob: { MaxConcurrent: 2, TotalCompletions } });
    await docker.call("POST /services/create", plainService("seed", {}, { Mode: modeOf(1) }));
    backend.run(1_000);
    for (const { id } of backend.model.state.task.values())
      backend.model.status(id, { state: "complete", exitCode: 0, exhausted: true });
    await docker.update("seed", (spec) => ({ ...spec, Labels: { a: "b" } }));
    backend.run(1_000);
    expect(await client("GET /v1/jobs")).toMatchObject([{ lastRun: { number: 1, completed: 1 } }]);
    await docker.update("seed", (spec) => ({ ...spec, Mode: modeOf(4) }));
    backend.run(1_000);
    expect(await client("GET /v1/jobs")).toMatchObject([{ lastRun: { number: 2, wanted: 4 } }]);
  });

  test("a task that has ended and will not start again has the desired state shutdown", async () => {
    const { docker, backend } = await serveDocker();
    const TaskTemplate = { RestartPolicy: { Condition: "none" } };
    await docker.call("POST /services/create", plainService("once", {}, { TaskTemplate }));
    backend.run(1_000);
    expect(await docker.list("/tasks", { "desired-state": ["running"] })).toHaveLength(1);
    for (const { id } of backend.model.state.task.values())
      backend.model.status(id, { state: "complete", exitCode: 0, exhausted: true });
    backend.run(1_000);
    expect(await docker.list("/tasks", { "desired-state": ["running"] })).toEqual([]);
    expect(await docker.call("GET /tasks")).toMatchObject([{ DesiredState: "shutdown" }]);
  });

  test("the task of a lost node has the desired state shutdown, so only its replacement counts", async () => {
    const { docker, backend } = await serveDocker();
    await docker.call("POST /services/create", plainService("web"));
    backend.run(5_000);
    const other = backend.model.node("n2");
    for (const { id } of backend.model.state.node.values()) if (id !== other) backend.model.lose(id);
    backend.run(30_000);
    expect(await docker.list("/tasks", { "desired-state": ["running"] })).toMatchObject([{ NodeID: other }]);
    expect(await docker.list("/tasks", { "desired-state": ["shutdown"] })).toHaveLength(1);
  });

  test("a client that asks for a tag's digest gets the newest image, and the specification keeps the tag", async () => {
    const { client } = await serveDocker();
    const calls: string[] = [];
    const spy = ((route: string, input: { pull?: boolean }, options: never) => {
      if (input?.pull === true) calls.push(route);
      return client(route as never, input as never, options);
    }) as unknown as DavitClient;
    const docker = new DockerClient(spy);
    expect(await docker.call("GET /distribution/team/web:v1/json")).toMatchObject({
      Descriptor: { digest: PULL_DIGEST },
    });
    await docker.call("POST /services/create", plainService("web"));
    await docker.update("web", (spec) => withContainer(spec, { Image: `web:v1@${PULL_DIGEST}` }));
    expect(calls).toEqual(["PUT /v1/services/{ref}"]);
    expect(await client("GET /v1/services")).toMatchObject([{ image: "web:v1", version: 1 }]);
  });

  test("a login that is sent with a service is refused unless the cluster has one for that registry", async () => {
    const { docker, client } = await serveDocker();
    const headers = { "x-registry-auth": btoa(JSON.stringify({ username: "ann", password: "x" })) };
    const spec = plainService("web", { Image: "registry.test/web:v1" });
    expect(await docker.refusal("POST /services/create", spec, headers)).toContain(
      "davit registry login registry.test",
    );
    await client("PUT /v1/registries/{host}", { host: "registry.test", body: { username: "ann", password: "x" } });
    expect(await (await docker.send("POST /services/create", spec, headers)).text()).toContain("the cluster's login");
  });

  test("twenty waiting clients share one read of the tasks each second", async () => {
    const { client } = await serveDocker();
    const timers: (() => void)[] = [];
    let reads = 0;
    const spy = ((route: string, input: never) => (
      (reads += 1),
      client(route as never, input)
    )) as unknown as DavitClient;
    const docker = new DockerClient(spy, "1.50", {
      nowMs: () => 0,
      setTimer: (delayMs, run) => (expect(delayMs).toBe(1_000), timers.push(run), () => undefined),
    });
    await upToDate(docker, "web");
    const waiting = Array.from({ length: 20 }, () => upToDate(docker, "web"));
    expect([reads, timers.length]).toEqual([1, 1]);
    timers[0]?.();
    await Promise.all(waiting);
    expect(reads).toBe(2);
  });
});

describe("stacks", () => {
  test("docker stack deploy gives the same specification as the same Compose file, with Swarm's defaults", async () => {
    const { docker, client } = await serveDocker();
    await deployStack(docker, "shop");
    const { spec } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    const keys = {
      command: ["serve", "--fast"],
      environment: { A: "1", B: "x=y" },
      extra_hosts: ["db:10.1.1.1"],
      volumes: ["data:/data"],
      healthcheck: { test: ["CMD", "true"], interval: "1s" },
      deploy: {
        labels: { tier: "front" },
        resources: { limits: { cpus: 0.5, memory: "64M" }, reservations: { memory: "8M" } },
        restart_policy: { condition: "on-failure", delay: "1s", max_attempts: 3, window: "10s" },
        placement: {
          constraints: ["node.hostname != n9"],
          preferences: [{ spread: "node.labels.zone" }],
          max_replicas_per_node: 2,
        },
        update_config: { delay: "1s", failure_action: "rollback", monitor: "2s", max_failure_ratio: 0.1 },
      },
    };
    const [expected] = stack(keys, { volumes: { data: {} } }, "shop").services;
    const { mounts, ...container } = spec.template.container;
    const volumes = mounts.filter(({ kind }) => kind === "volume");
    const template = { ...spec.template, container: { ...container, mounts: volumes } };
    expect({ ...spec, name: "shop_x", template }).toEqual({
      ...expected,
      automatic: undefined,
      hasDefaultRestart: undefined,
    });
    expect(mounts.map(({ target }) => target)).toEqual(["/data", "/run/secrets/key", "/site.conf"]);
    expect(await client("GET /v1/volumes")).toMatchObject([{ name: "shop_data", stack: "shop", external: false }]);
  });

  test("an unchanged stack changes nothing, and a changed secret or config makes one new version", async () => {
    const { docker, client, backend } = await serveDocker();
    await deployStack(docker, "shop");
    backend.run(10_000);
    const revision = backend.revision();
    await deployStack(docker, "shop");
    expect(backend.revision()).toBe(revision);
    await deployStack(docker, "shop", { secret: "two", config: "one" });
    expect(await client("GET /v1/services")).toMatchObject([{ version: 2 }]);
    await deployStack(docker, "shop", { secret: "two", config: "two" });
    const { version, spec } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
    const mount = spec.template.container.mounts.find((each) => each.kind === "config");
    expect([version, backend.model.state.configFile.get(mount?.config ?? "")?.data]).toEqual([3, btoa("two")]);
  });

  test("a rollback undoes a whole stack deploy that changed a secret, a config and the image", async () => {
    const { docker, client, backend } = await serveDocker();
    await deployStack(docker, "shop");
    backend.run(10_000);
    const { Spec } = await docker.service("shop_web");
    await deployStack(docker, "shop", { secret: "two", config: "two" });
    backend.run(1);
    await docker.update("shop_web", (spec) => withContainer(spec, { Image: "web:v2" }));
    backend.run(60_000);
    expect(await client("GET /v1/services")).toMatchObject([{ version: 4, previousVersion: 1 }]);
    await docker.update("shop_web", () => Spec, "&rollback=previous");
    expect(await client("GET /v1/services")).toMatchObject([{ version: 1 }]);
  });

  test("a rollback returns to a changed config that was rolled out, and to any update of the service", async () => {
    const { docker, client, backend } = await serveDocker();
    await deployStack(docker, "shop");
    backend.run(10_000);
    await deployStack(docker, "shop", { secret: "one", config: "two" });
    backend.run(60_000);
    await docker.update("shop_web", (spec) => withContainer(spec, { Image: "web:v2" }));
    expect(await client("GET /v1/services")).toMatchObject([{ version: 3, previousVersion: 2 }]);
    await docker.update("shop_web", (spec) => withContainer(spec, { Image: "web:v3" }));
    expect(await client("GET /v1/services")).toMatchObject([{ version: 4, previousVersion: 3 }]);
  });

  test("scaling after a rollback keeps the earlier value of a secret", async () => {
    const { docker, client } = await serveDocker();
    await deployStack(docker, "shop");
    await deployStack(docker, "shop", { secret: "two", config: "one" });
    await docker.update("shop_web", (spec) => spec, "&rollback=previous");
    await docker.update("shop_web", replicas(2));
    expect(await client("GET /v1/services")).toMatchObject([{ version: 1, desired: 2 }]);
  });
});

describe("an update keeps what Swarm cannot express", () => {
  const RICH = stack(
    {
      image: "docker.io/library/web",
      privileged: true,
      security_opt: ["label=disable", "no-new-privileges:true"],
      ports: ["127.0.0.1:8080:80", "9000-9009:90"],
      volumes: ["d:/d", "/srv:/srv"],
      configs: [{ source: "site", target: "/site" }],
      "x-davit": { ingress: [{ host: "shop.test", port: 80 }], health: { tcp: { port: 80 } }, drain: "5s" },
    },
    {
      volumes: { d: { "x-davit": { backup: { repository: "/mnt/nas", schedule: "0 3 * * *" } } } },
      configs: { site: { content: "x" } },
    },
    "shop",
  );

  test.each(["1.41", "1.50"])(
    "with API version %s, sending a service back changes only what differs",
    async (version) => {
      const { client, backend } = await serveDocker();
      const docker = new DockerClient(client, version);
      await deploy(client, RICH);
      const read = async () => (await client("GET /v1/services/{ref}", { ref: "shop_x" })).spec;
      const [before, volumes, revision] = [await read(), await client("GET /v1/volumes"), backend.revision()];
      await docker.update("shop_x", (spec) => withContainer(spec, { Image: "web:latest" }));
      expect(backend.revision()).toBe(revision);
      await docker.update("shop_x", replicas(0));
      await docker.update("shop_x", (spec) => withContainer(spec, { Env: ["kind=a"] }));
      const container = { ...before.template.container, env: { kind: "a" } };
      const mode = { kind: "replicated", replicas: 0 };
      expect(await read()).toEqual({ ...before, mode, template: { ...before.template, container } });
      expect(await client("GET /v1/volumes")).toEqual(volumes);
    },
  );

  test("a client of API version 1.41 gets no field that it would drop", async () => {
    const { client } = await serveDocker();
    await deploy(client, RICH);
    const read = async (version: string) => JSON.stringify(await new DockerClient(client, version).service("shop_x"));
    expect(await read("1.50")).toMatch(/NoNewPrivileges.*CreateMountpoint/);
    expect(await read("1.41")).not.toMatch(/NoNewPrivileges|CreateMountpoint/);
  });

  test("a removed mount, port or option goes, and the other items of its list stay as they are", async () => {
    const { client, docker } = await serveDocker();
    await deploy(client, RICH);
    await docker.update("shop_x", (spec) => ({
      ...withContainer(spec, { Mounts: [], Privileges: {}, Healthcheck: { Test: ["CMD", "true"] } }),
      EndpointSpec: { Mode: "dnsrr" },
    }));
    await docker.update("shop_x", (spec) => ({ ...spec, EndpointSpec: { Ports: [{ TargetPort: 70 }] } }));
    const { template, reach, ingress } = (await client("GET /v1/services/{ref}", { ref: "shop_x" })).spec;
    expect(template.container.mounts.map(({ kind }) => kind)).toEqual(["config"]);
    expect(template.container.runtime).toEqual({ privileged: true, securityOpt: ["label=disable"] });
    expect(template.health.probe).toEqual({ kind: "command", argv: ["true"] });
    expect([template.ports.map(({ target }) => target), reach, ingress?.length]).toEqual([[70], { drainMs: 5_000 }, 1]);
  });
});

test("values that Docker's clients cannot decode are not listed, and an update keeps them", async () => {
  const { docker, client, backend } = await serveDocker();
  const web = serviceOf("shop", "web", { replicas: 1 });
  const { container, resources, restart } = web.template;
  const template = {
    ...web.template,
    container: {
      ...container,
      mounts: [{ kind: "tmpfs" as const, target: "/tmp", mode: 2 ** 40 }],
      runtime: { dns: ["10.0.0.1", "resolver"] },
    },
    resources: { ...resources, reservations: { ...resources.reservations, memoryBytes: 0.5 } },
    restart: { ...restart, delayMs: 1e18 },
  };
  const update = { ...web.update, monitorMs: 1e18, maxFailureRatio: 0.25 };
  await deploy(client, stackOf("shop", [{ ...web, template, update }]));
  backend.run(10_000);
  const TaskTemplate = {
    ContainerSpec: { Mounts: [{ TmpfsOptions: { Mode: 2 ** 32 - 1 } }], DNSConfig: { Nameservers: ["10.0.0.1"] } },
    Resources: { Reservations: { MemoryBytes: 1 } },
    RestartPolicy: { Delay: 9e18 },
  };
  expect(await docker.call("GET /services")).toMatchObject([
    { Spec: { TaskTemplate, UpdateConfig: { Monitor: 9e18, MaxFailureRatio: 0.25 } } },
  ]);
  expect(await docker.call("GET /tasks")).toMatchObject([{ Spec: TaskTemplate }]);
  await docker.update("shop_web", replicas(2));
  expect(await client("GET /v1/services")).toMatchObject([{ version: 1, desired: 2 }]);
});
