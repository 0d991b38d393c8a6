// Tests the Docker API's networks, secrets, configs, nodes, logs and events, and the rights of tokens.

import { describe, expect, test } from "vitest";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { SwarmConfig, SwarmNetwork, SwarmNode } from "#docker-api/swarm-types.ts";
import { confinedTo } from "#test/api/confined/set-up.ts";
import { NodeLogs } from "#test/fakes/node-logs.ts";
import { deployStack, DockerClient, plainService, serveDocker, stackLabel, withContainer } from "./serving.ts";

const SHOP = { label: ["com.docker.stack.namespace=shop"] };

describe("networks, secrets and configs", () => {
  test("the objects of a stack are found by its label, and can be removed once no service uses them", async () => {
    const { docker, backend } = await serveDocker();
    await deployStack(docker, "shop");
    await deployStack(docker, "blog");
    const paths = ["/networks/shop_default", "/secrets/shop_key", "/configs/shop_site"];
    for (const path of paths) expect(await docker.refusal(`DELETE ${path}`)).toMatch(/^409 .*shop_web/);
    await docker.call("DELETE /services/shop_web");
    backend.run(60_000);
    for (const path of paths) {
      const list = path.replace(/\/\w+$/, "");
      expect(await docker.list(list, SHOP)).toHaveLength(1);
      await docker.call(`DELETE ${path}`);
      expect(await docker.list(list, SHOP)).toEqual([]);
    }
  });

  test("a config keeps its contents while no service mounts it, and loses them when it is removed", async () => {
    const { docker, backend } = await serveDocker();
    await docker.call("POST /configs/create", { Name: "site", Labels: { a: "b" }, Data: btoa("x") });
    backend.run(60_000);
    expect((await docker.call<SwarmConfig>("GET /configs/site")).Spec).toEqual({
      Name: "site",
      Labels: { a: "b" },
      Data: btoa("x"),
    });
    expect(await docker.refusal("POST /configs/create", { Name: "site", Data: btoa("y") })).toContain("409");
    await docker.call("DELETE /configs/site");
    backend.run(60_000);
    expect(backend.model.state.configFile.size).toBe(0);
  });

  test("the configs of a stack have a limit for their total size", async () => {
    const { docker } = await serveDocker();
    const config = (index: number) => ({ Name: `c${index}`, Data: btoa("x".repeat(500_000)) });
    for (let index = 0; index < 16; index++) await docker.call("POST /configs/create", config(index));
    expect(await docker.refusal("POST /configs/create", config(16))).toContain("8 MiB together");
  });

  test("a secret has labels and never shows its value, and davit's own command keeps the labels", async () => {
    const { docker, client } = await serveDocker();
    await docker.call("POST /secrets/create", { Name: "key", Labels: { a: "b" }, Data: btoa("x") });
    await client("PUT /v1/secrets/{name}", { name: "key", body: { data: btoa("y"), replace: true } });
    expect((await docker.call<SwarmConfig>("GET /secrets/key")).Spec).toEqual({ Name: "key", Labels: { a: "b" } });
    const ofStack = { Name: "key", Labels: stackLabel("shop"), Data: btoa("z") };
    expect(await docker.refusal("POST /secrets/key/update?version=2", ofStack)).toContain("the name is taken");
    expect(await docker.refusal("POST /secrets/key/update?version=1", ofStack)).toContain("update out of sequence");
  });

  test("a service joins a network by its ID, or uses the network of its node", async () => {
    const { docker, client } = await serveDocker();
    const { Id } = await docker.call<SwarmNetwork>("POST /networks/create", { Name: "front", Driver: "overlay" });
    const on = (name: string, Target: string) => plainService(name, {}, { TaskTemplate: { Networks: [{ Target }] } });
    await docker.call("POST /services/create", on("a", Id));
    await docker.call("POST /services/create", on("b", (await docker.call<SwarmNetwork>("GET /networks/host")).Id));
    const read = async (ref: string) => (await client("GET /v1/services/{ref}", { ref })).spec.template;
    expect((await read("a")).networks).toEqual([{ network: "front", aliases: [] }]);
    expect((await read("b")).container.networkMode).toBe("host");
    expect(await docker.refusal("POST /services/create", on("c", "back"))).toMatch(/^400 .*'back'/);
    expect(await docker.refusal("POST /networks/create", { Name: "front" })).toContain("409 network with name front");
    await docker.call("POST /networks/create", { Name: "shop_a", Labels: { "com.docker.stack.namespace": "shop" } });
    expect(await docker.refusal("POST /networks/create", { Name: "shop_a" })).toContain("belongs to stack shop");
  });

  test("an encrypted network is refused in a cluster without encryption", async () => {
    const { docker, backend } = await serveDocker();
    await docker.call("POST /networks/create", { Name: "a", Options: { encrypted: "" } });
    const { state } = backend.model;
    state.cluster.set("cluster", { ...clusterOf(state), encryption: "off" });
    expect(await docker.refusal("POST /networks/create", { Name: "b", Options: { encrypted: "" } })).toContain("400");
  });

  test("a volume that exists with another driver is refused", async () => {
    const { docker } = await serveDocker();
    const mount = { Type: "volume", Source: "data", Target: "/data" };
    await docker.call("POST /services/create", plainService("a", { Mounts: [mount] }));
    const VolumeOptions = { DriverConfig: { Options: { type: "nfs" } } };
    const spec = plainService("b", { Mounts: [{ ...mount, VolumeOptions }] });
    expect(await docker.refusal("POST /services/create", spec)).toContain("409 cannot deploy b: volume data exists");
  });
});

describe("nodes", () => {
  test("an update changes a node's labels, role and availability", async () => {
    const { docker, client } = await serveDocker();
    await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { labels: { old: "1" } } });
    const { ID, Version } = await docker.call<SwarmNode>("GET /nodes/n1");
    const Spec = { Labels: { zone: "a" }, Role: "manager", Availability: "drain" };
    await docker.call(`POST /nodes/${ID}/update?version=${Version.Index}`, Spec);
    expect((await docker.list<SwarmNode>("/nodes", { role: ["manager"] })).map((node) => node.Spec)).toEqual([Spec]);
    expect(await docker.call("GET /info")).toMatchObject({ Swarm: { NodeID: ID, Managers: 1, Nodes: 1 } });
  });

  test("the coordinator's host stays a manager and `self` from the moment when it is demoted as the last one", async () => {
    const { docker, client, backend } = await serveDocker();
    backend.model.node("n2");
    const setRole = (ref: string, role: "manager" | "worker") =>
      client("PATCH /v1/nodes/{ref}", { ref, body: { role } });
    await setRole("n1", "manager");
    await setRole("n2", "manager");
    expect((await setRole("n1", "worker")).isDefaultManager).toBeUndefined();
    expect((await setRole("n2", "worker")).isDefaultManager).toBeUndefined();
    const { id } = await setRole("n1", "manager");
    const TaskTemplate = { Placement: { Constraints: ["node.role == manager"] } };
    const { ID } = await docker.call<{ ID: string }>(
      "POST /services/create",
      plainService("proxy", {}, { TaskTemplate }),
    );
    backend.run(5_000);
    const tasks = backend.model.running(ID);
    await setRole("n1", "worker");
    backend.run(5_000);
    expect([tasks.length, backend.model.live(ID)]).toEqual([1, tasks]);
    expect(await docker.call("GET /info")).toMatchObject({ Swarm: { NodeID: id, Managers: 0 } });
  });

  test("removing a node that is ready requires --force", async () => {
    const { docker } = await serveDocker();
    expect(await docker.refusal("DELETE /nodes/n1")).toContain("409 node n1 is not down and can't be removed");
  });

  test("a token that may not remove nodes or take a config's name is told that, with what to do", async () => {
    const docker = new DockerClient((await confinedTo(await serveDocker(), "ci")).ci);
    expect(await docker.refusal("DELETE /nodes/n1")).toMatch(/^403 permission denied.*\nhint: ask an admin/);
    const config = { Name: "shop_x", Data: btoa("x"), Labels: { "com.docker.stack.namespace": "ci" } };
    expect(await docker.refusal("POST /configs/create", config)).toMatch(/^403 permission denied.*\nhint: .*ci_NAME/);
  });
});

describe("streams", () => {
  test("each log line is a frame with the IDs of its node, service and task", async () => {
    const { docker, client, backend } = await serveDocker();
    await docker.call("POST /services/create", plainService("web"));
    backend.run(10_000);
    const [task] = await client("GET /v1/tasks");
    const { id: taskId = "", serviceId = "", nodeId = "" } = task ?? {};
    const logs = new NodeLogs();
    backend.nodeLogs.set("n1", logs);
    const log = { service: "web", serviceId, slot: 1, version: 1, attempt: 1 };
    logs.add({ ...log, taskId }, [[Date.now(), "hello"]]);
    logs.add({ ...log, taskId: "removed" }, [[Date.now(), "from a task that is gone"]]);
    const body = Buffer.from(await (await docker.send("GET /services/web/logs?stdout=1&details=1")).arrayBuffer());
    const line = `com.docker.swarm.node.id=${nodeId},com.docker.swarm.service.id=${serviceId},com.docker.swarm.task.id=${taskId} hello\n`;
    expect([body[0], body.readUInt32BE(4), body.subarray(8).toString()]).toEqual([1, line.length, line]);
  });

  test("past events have Swarm's types and actions", async () => {
    const { docker } = await serveDocker();
    await deployStack(docker, "shop");
    await docker.call("DELETE /services/shop_web");
    const filters = JSON.stringify({ type: { service: true, config: true } });
    const response = await docker.send(
      `GET /events?since=1&until=${Math.floor(Date.now() / 1_000)}&filters=${filters}`,
    );
    const events = (await response.text()).trim().split("\n");
    expect(events.map((line) => /"Type":"(\w+)","Action":"(\w+)"/.exec(line)?.slice(1).join(" "))).toEqual([
      "config create",
      "service create",
      "service remove",
    ]);
  });
});

describe("tokens", () => {
  test("a viewer changes nothing, and sees neither variables nor configs", async () => {
    const { docker, clientOf } = await serveDocker();
    await deployStack(docker, "shop");
    const viewer = new DockerClient(await clientOf("viewer"));
    const { Spec } = await viewer.service("shop_web");
    expect(Spec.TaskTemplate?.ContainerSpec?.Env).toEqual(["A=********", "B=********"]);
    expect((await viewer.call<SwarmConfig>("GET /configs/shop_site")).Spec.Data).toBeUndefined();
    expect(await viewer.refusal("POST /services/shop_web/update?version=1", Spec)).toContain("403");
  });

  test("a confined token cannot take the name of a config of a stack with a longer name", async () => {
    const serving = await serveDocker();
    const docker = new DockerClient((await confinedTo(serving, "ci")).ci);
    const config = (Name: string, text = "x") => ({ Name, Labels: stackLabel("ci"), Data: btoa(text) });
    await docker.call("POST /configs/create", config("ci_a_old"));
    await serving.docker.call("POST /services/create", plainService("ci_a_web", {}, { Labels: stackLabel("ci_a") }));
    expect(await docker.refusal("POST /configs/create", config("ci_a_new"))).toContain("reserved outside the stack");
    await docker.call("POST /configs/ci_a_old/update?version=1", config("ci_a_old", "y"));
  });

  test("a confined token learns how to create a secret of its own stack", async () => {
    const docker = new DockerClient((await confinedTo(await serveDocker(), "ci")).ci);
    const refusal = await docker.refusal("POST /secrets/create", { Name: "ci_key", Data: btoa("x") });
    expect(refusal).toContain("--label com.docker.stack.namespace=STACK");
  });

  test("a confined token deploys its stack, and neither sees nor uses anything else", async () => {
    const serving = await serveDocker();
    const shop = await deployStack(serving.docker, "shop");
    const docker = new DockerClient((await confinedTo(serving, "ci")).ci);
    const own = await deployStack(docker, "ci");
    await deployStack(docker, "ci", { secret: "two", config: "two" });
    for (const path of ["/services", "/tasks", "/networks", "/secrets", "/configs"])
      expect(JSON.stringify(await docker.call(`GET ${path}`))).not.toContain("shop");
    expect(await docker.refusal("POST /services/create", plainService("ci_web"))).toContain("--label com.docker.stack");
    const { Secrets, Configs, Mounts } = shop.TaskTemplate.ContainerSpec;
    const hash = new Bun.CryptoHasher("sha256").update("one").digest("hex");
    const other = { ...own, Name: "ci_other" };
    const revision = serving.backend.revision();
    const requests: readonly (readonly [string, object?])[] = [
      ["POST /services/create", plainService("web")],
      ["POST /services/create", { ...own, Name: "shop_next" }],
      ["POST /services/create", withContainer(other, { Mounts: [{ Source: "/", Target: "/host" }] })],
      ["POST /services/create", withContainer(other, { Mounts })],
      ["POST /services/create", withContainer(other, { Secrets })],
      ["POST /services/create", withContainer(other, { Configs })],
      ["POST /services/create", withContainer(other, { Configs: [{ ...Configs[0], ConfigID: hash }] })],
      [
        "POST /services/create",
        { ...other, TaskTemplate: { ...own.TaskTemplate, Networks: shop.TaskTemplate.Networks } },
      ],
      ["POST /networks/create", { Name: "shop_next", Labels: stackLabel("ci") }],
      ["POST /networks/create", { Name: "ci_next" }],
      ["POST /secrets/create", { Name: "shop_key", Labels: stackLabel("ci"), Data: btoa("x") }],
      ["POST /secrets/create", { Name: "ci_next", Data: btoa("x") }],
      ["POST /configs/create", { Name: "shop_next", Labels: stackLabel("ci"), Data: btoa("x") }],
      ["POST /configs/create", { Name: "shop_next", Labels: stackLabel("shop"), Data: btoa("x") }],
      ["DELETE /services/shop_web"],
      ["DELETE /configs/shop_site"],
    ];
    for (const [index, [route, body]] of requests.entries())
      expect(`${index} ${await docker.refusal(route, body)}`).toMatch(/^\d+ 40[34] |confined token needs/);
    expect(serving.backend.revision()).toBe(revision);
  });
});
