// Tests the allocation of published ports. A port is unique in the cluster, is kept across deploys, and is rejected
// with a clear message if it is in use.

import { describe, expect, test } from "vitest";
import type { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { assignPublishedPorts } from "#core/commands/network/published-ports.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { publishedPortsOf } from "#core/model/network/published-port.ts";
import type { Listener } from "#core/model/records.ts";
import type { PortSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, type MutableState } from "#core/model/world.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { initialState, WorldModel } from "#test/fakes/world-model.ts";

function port(from: number, to = from, more: Partial<PortSpec> = {}): PortSpec {
  return { target: 80, published: { from, to }, protocol: "tcp", mode: "ingress", ...more };
}

function deploy(state: MutableState, stack: string, services: Readonly<Record<string, readonly PortSpec[]>>) {
  const specs = Object.entries(services).map(([name, ports]) => serviceOf(stack, name, { template: { ports } }));
  const outcome = deployStack(stackOf(stack, specs))(state, commandContext(1_000));
  applyChanges(state, outcome.changes);
  return outcome;
}

function published(state: MutableState, name: string): readonly number[] {
  const service = [...state.service.values()].find((one) => one.name === name);
  return (service?.ports ?? []).map((one) => one.published);
}

describe("published ports", () => {
  test("a port on an address of the container range gets a warning, and the plan shows the address", () => {
    const state = initialState();
    expect(deploy(state, "one", { web: [port(8_000, 8_000, { hostIp: "10.0.0.11" })] }).result.warnings).toEqual([]);
    const { warnings, steps } = deploy(state, "one", { web: [port(8_000, 8_000, { hostIp: "10.210.224.1" })] }).result;
    expect(warnings).toEqual([expect.stringContaining("10.210.224.1 is in the range for containers")]);
    expect(JSON.stringify(steps)).toContain("10.0.0.11:8000:80/tcp → 10.210.224.1:8000:80/tcp");
  });

  test("a service that publishes a port range gets the first free port, which the deploy plan shows and later deploys keep", () => {
    const state = initialState();
    deploy(state, "one", { web: [port(8_000, 8_002)] });
    const outcome = deploy(state, "two", { web: [port(8_000, 8_002)], api: [port(8_001)] });
    expect(published(state, "one_web")).toEqual([8_000]);
    expect(published(state, "two_api")).toEqual([8_001]);
    expect(published(state, "two_web")).toEqual([8_002]);
    expect(outcome.result.steps.map((step) => step.description).join()).toContain("port 8002 for 80/tcp");
    deploy(state, "one", {});
    deploy(state, "two", { web: [port(8_000, 8_002)], api: [] });
    expect(published(state, "two_web")).toEqual([8_002]);
  });

  test("publishing a port that another service already publishes fails, names that service, and changes nothing", () => {
    const state = initialState();
    deploy(state, "one", { web: [port(443)] });
    const before = state.service.size;
    expect(() => deploy(state, "two", { web: [port(443)] })).toThrow(
      "cannot publish the ports of two_web: port 443/tcp is already published by one_web",
    );
    expect(() => deploy(state, "three", { a: [port(80)], b: [port(80)] })).toThrow("also published by three_a");
    deploy(state, "two", { web: [port(9_000, 9_001)] });
    deploy(state, "three", { web: [port(9_000, 9_001)] });
    expect(() => deploy(state, "four", { web: [port(9_000, 9_001)] })).toThrow(
      "all ports 9000–9001/tcp are already published",
    );
    expect(state.service.size).toBe(before + 2);
  });

  test("one deploy can move a published port from one service of a stack to another", () => {
    const state = initialState();
    deploy(state, "shop", { old: [port(80)], new: [] });
    deploy(state, "shop", { old: [], new: [port(80)] });
    expect([published(state, "shop_old"), published(state, "shop_new")]).toEqual([[], [80]]);
  });

  test("the same port number can be published for another protocol or another host address", () => {
    const state = initialState();
    deploy(state, "one", { web: [port(53), port(53, 53, { protocol: "udp" })] });
    deploy(state, "two", { a: [port(5_432, 5_432, { hostIp: "127.0.0.1" })] });
    deploy(state, "three", { a: [port(5_432, 5_432, { hostIp: "10.0.0.1" })] });
    expect(() => deploy(state, "four", { a: [port(5_432)] })).toThrow("5432/tcp is already published by");
    expect(assignPublishedPorts(state, "five", []).size).toBe(0);
  });

  test("host-mode ports are not published cluster-wide, and a rollback republishes the restored version's single ports but not its port ranges", () => {
    const state = initialState();
    deploy(state, "one", { web: [port(80, 80, { mode: "host" }), port(81)] });
    expect(published(state, "one_web")).toEqual([81]);
    expect(publishedPortsOf([port(82), port(90, 99)], [{ published: 81, target: 80, protocol: "tcp" }])).toEqual([
      { published: 82, target: 80, protocol: "tcp" },
    ]);
  });

  test("publishing a port that is in use on any host fails and names the node and process, and port ranges skip such a port", () => {
    const state = initialState();
    addNodeWithListeners(state, "n1", { protocol: "tcp", port: 22, process: "sshd (pid 4)" });
    addNodeWithListeners(
      state,
      "n2",
      { protocol: "tcp", port: 5_432, address: "127.0.0.1" },
      { protocol: "tcp", port: 22 },
    );
    const refused = (spec: PortSpec) => {
      try {
        deploy(state, "one", { web: [spec] });
      } catch (error) {
        return error as DavitError;
      }
      throw new Error(`${spec.published.from} was given`);
    };
    expect(refused(port(22)).message).toBe(
      "cannot publish the ports of one_web: port 22/tcp is in use on n1 by sshd (pid 4)",
    );
    expect(refused(port(22)).hint).toContain("on n1 and n2, or publish another port");
    expect(refused(port(5_432)).message).toBe("cannot publish the ports of one_web: port 5432/tcp is in use on n2");
    expect(refused(port(5_432, 5_432, { hostIp: "127.0.0.1" })).message).toContain("in use on n2");
    for (const number of [51_820, 7_373])
      expect(refused(port(number, number, { protocol: "udp" })).message).toContain(
        "is used by the network between the nodes",
      );
    expect(state.service.size).toBe(0);
    deploy(state, "one", {
      web: [port(22, 23), port(22, 22, { protocol: "udp" }), port(5_432, 5_432, { hostIp: "10.0.0.1" })],
    });
    expect(published(state, "one_web")).toEqual([22, 5_432, 23]);
  });

  test("a service keeps its published port when a host process later listens on it, and sockets on davit's own IP range are not conflicts", () => {
    const state = initialState();
    deploy(state, "one", { web: [port(80)] });
    addNodeWithListeners(
      state,
      "n1",
      { protocol: "tcp", port: 80 },
      { protocol: "udp", port: 53, address: "10.210.1.1" },
    );
    deploy(state, "one", { web: [port(80), port(53, 53, { protocol: "udp" })] });
    expect(published(state, "one_web")).toEqual([80, 53]);
    expect(() => deploy(state, "two", { web: [port(80)] })).toThrow("published by one_web");
  });

  test("a port that was in use on a node that is now confirmed dead can be published", () => {
    const state = initialState();
    addNodeWithListeners(state, "n1", { protocol: "tcp", port: 80 });
    const node = state.node.get(asId("n1"));
    if (node !== undefined) state.node.set(node.id, { ...node, confirmedDeadAtMs: 1 });
    deploy(state, "one", { web: [port(80)] });
    expect(published(state, "one_web")).toEqual([80]);
  });

  test("a host-mode port cannot also be published by another service of the same stack", () => {
    const state = initialState();
    expect(() => deploy(state, "one", { a: [port(80, 80, { mode: "host" })], b: [port(80)] })).toThrow(
      "port 80/tcp is also published by one_a",
    );
  });
});

function addNodeWithListeners(state: MutableState, name: string, ...listeners: readonly Listener[]): void {
  const world = new WorldModel();
  const id = world.node(name);
  const [node, status] = [world.state.node.get(id), world.state.nodeStatus.get(id)];
  if (node === undefined || status === undefined) throw new Error("a node was made");
  state.node.set(id, node);
  state.nodeStatus.set(id, { ...status, listeners });
}
