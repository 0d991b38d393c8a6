// Tests the containers' bridge network: its options on each Docker version, and how the agent handles a bridge that has
// other options.

import { describe, expect, test } from "vitest";
import { findBridgeMismatch, bridgeOptions } from "#workers/agent/engine/bridge-options.ts";
import { renderCreateBody } from "#workers/agent/engine/create-body.ts";
import { AgentWorld, taskId, taskAssignmentOf } from "../agent-world.ts";

const PREFIX = "com.docker.network";

describe("bridge options", () => {
  test("davit's Docker bridge is created with an MTU and without masquerading, so that source addresses are kept", () => {
    expect(bridgeOptions("davit0", "20.10.24+dfsg1", 1_420)).toEqual({
      [`${PREFIX}.bridge.name`]: "davit0",
      [`${PREFIX}.bridge.enable_ip_masquerade`]: "false",
      [`${PREFIX}.driver.mtu`]: "1420",
    });
  });

  test.each([
    ["20.10.24+dfsg1", undefined],
    ["26.1.5+dfsg1", undefined],
    ["27.5.1", undefined],
    ["28.0.0", "nat-unprotected"],
    ["28.5.2", "nat-unprotected"],
    ["29.0.0-rc.1", "nat-unprotected"],
  ])(
    "on Docker %s the bridge's gateway mode is %s, because Docker 28 and later would drop mesh traffic by default",
    (version, mode) => {
      expect(bridgeOptions("davit0", version, 1_420)[`${PREFIX}.bridge.gateway_mode_ipv4`]).toBe(mode);
    },
  );

  test("checking an existing Docker bridge reports the options that differ from the required ones, but tolerates a different MTU", () => {
    const wanted = bridgeOptions("davit0", "28.0.0", 1_420);
    expect(findBridgeMismatch({ ...wanted, [`${PREFIX}.driver.mtu`]: "1500" }, wanted)).toBeUndefined();
    expect(findBridgeMismatch({ [`${PREFIX}.bridge.name`]: "davit0" }, wanted)).toEqual({
      reason: "enable_ip_masquerade is not set, gateway_mode_ipv4 is not set",
      isTolerable: false,
    });
    expect(findBridgeMismatch(bridgeOptions("davit0", "27.5.1", 1_420), wanted)).toEqual({
      reason: "gateway_mode_ipv4 is not set",
      isTolerable: true,
    });
  });
});

describe("a bridge without the required options", () => {
  const old = { id: "davit0", subnet: "10.210.1.0/24", options: { [`${PREFIX}.bridge.name`]: "davit0" } };

  test("a bridge without the required options is recreated if no container is attached", async () => {
    const world = await new AgentWorld().start();
    world.engine.networks.set("davit0", { ...old, members: [] });
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(2_000);
    expect(world.engine.networks.get("davit0")?.options[`${PREFIX}.bridge.enable_ip_masquerade`]).toBe("false");
    expect(world.status(1)).toMatchObject({ state: "running" });
  });

  test("when the Docker bridge lacks required options, new tasks are blocked with a clear message until its containers are gone and it is recreated", async () => {
    const world = await new AgentWorld().start();
    world.engine.networks.set("davit0", {
      ...old,
      members: ["a", "b"].map((containerId) => ({ containerId, address: "", mac: "" })),
    });
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(2_000);
    expect(world.status(1)?.reason).toBe(
      "network davit0 on n1 was not created for a mesh (enable_ip_masquerade is not set), and has 2 containers: it is recreated once no container uses it (`davit node drain n1`)",
    );
    world.engine.networks.set("davit0", { ...old, members: [] });
    await world.clock.advance(12_000);
    expect(world.status(1)).toMatchObject({ state: "running" });
  });
});

describe("a bridge created before an upgrade to Docker 28", () => {
  const options = bridgeOptions("davit0", "27.5.1", 1_420);
  const before = { id: "davit0", subnet: "10.210.1.0/24", options };

  async function upgraded(): Promise<AgentWorld> {
    const world = new AgentWorld();
    world.engineVersion = "28.0.0";
    return await world.start();
  }

  test("a bridge created before an upgrade to Docker 28 accepts new tasks while containers are attached", async () => {
    const world = await upgraded();
    world.engine.networks.set("davit0", { ...before, members: [{ containerId: "a", address: "", mac: "" }] });
    await world.assign(taskAssignmentOf(1));
    expect(world.status(1)).toMatchObject({ state: "running" });
    expect(world.engine.networks.get("davit0")?.options).toEqual(options);
  });

  test("a bridge created before an upgrade to Docker 28 is recreated once no container is attached", async () => {
    const world = await upgraded();
    world.engine.networks.set("davit0", { ...before, members: [] });
    await world.assign(taskAssignmentOf(1));
    expect(world.engine.networks.get("davit0")?.options).toEqual(bridgeOptions("davit0", "28.0.0", 1_420));
  });
});

describe("a container's resolv.conf", () => {
  test("a container's resolv.conf is bind-mounted from the node's file, read-only and labelled for SELinux", () => {
    const request = { name: "web.1", labels: {}, task: taskAssignmentOf(1), network: "davit0" };
    const body = renderCreateBody(request, { "/etc/resolv.conf": "/var/lib/davit/names/t1" });
    expect(body["HostConfig"]).toMatchObject({ Binds: ["/var/lib/davit/names/t1:/etc/resolv.conf:ro,z"] });
    expect(renderCreateBody(request, {})["HostConfig"]).not.toHaveProperty("Binds");
  });

  test("a container gets only the resolv.conf of its own task", async () => {
    const world = await new AgentWorld().start();
    world.resolvConfs.set(taskId(2), "/names/2");
    await world.assign(taskAssignmentOf(1), taskAssignmentOf(2));
    await world.clock.advance(2_000);
    expect(
      world.engine.running.map(({ request, configs }) => [request?.task.taskId, configs?.["/etc/resolv.conf"]]),
    ).toEqual(
      expect.arrayContaining([
        [taskId(1), undefined],
        [taskId(2), "/names/2"],
      ]),
    );
  });
});

test.each([
  ["the node's resolver", {}, ["10.210.1.1"]],
  ["the node's resolver before the service's own", { runtime: { dns: ["192.0.2.1"] } }, ["10.210.1.1", "192.0.2.1"]],
  ["no resolver if the task uses the host's network", { networkMode: "host" }, undefined],
] as const)("for a new container, Docker is given %s", async (_title, changes, servers) => {
  const world = await new AgentWorld().start();
  await world.assign(taskAssignmentOf(1, { container: { ...taskAssignmentOf(1).container, ...changes } }));
  const request = world.engine.running[0]?.request ?? expect.fail("the task does not run");
  expect((renderCreateBody(request, {})["HostConfig"] as { Dns?: string[] }).Dns).toEqual(servers);
});
