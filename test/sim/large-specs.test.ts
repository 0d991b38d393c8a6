// Tests large service specifications. A service that is too large for any node is refused, and an oversized stored
// service does not block a node's other assignments.

import { expect, test } from "vitest";
import type { Command } from "#core/commands/base/command.ts";
import { updateService } from "#core/commands/services/services.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { Cluster } from "./world/cluster.ts";
import type { Host } from "./world/host.ts";

const MIB = 1024 * 1024;

function started(): { readonly cluster: Cluster; readonly host: Host } {
  const cluster = new Cluster({ seed: "large specs", nodes: 1 });
  const [host] = cluster.nodes;
  if (host === undefined) throw new Error("a cluster has nodes");
  cluster.start();
  cluster.run(3_000);
  return { cluster, host };
}

/** Runs a command, and gives the cluster time to act on it. */
async function run<Result>(cluster: Cluster, command: Command<Result>): Promise<void> {
  const done = cluster.machine.command(command);
  done.catch(() => {});
  cluster.run(30_000);
  await done;
}

function values(bytes: number, eachBytes: number): Record<string, string> {
  return Object.fromEntries(Array.from({ length: bytes / eachBytes }, (_, at) => [`V${at}`, "x".repeat(eachBytes)]));
}

function withEnvironment(bytes: number, replicas = 1): ServiceSpec {
  return serviceOf("ci", "big", { replicas, env: values(bytes, 64 * 1024) });
}

function withRoutes(bytes: number): ServiceSpec {
  const requestHeaders = values(bytes / 64, 4_096);
  const ingress = Array.from({ length: 64 }, (_, at) => ({
    host: `h${at}.example.com`,
    path: "/",
    port: 80,
    tls: "off" as const,
    requestHeaders,
  }));
  return { ...serviceOf("ci", "big", { replicas: 0 }), ingress };
}

/** Stores a service without checking its size, as version 0.2.0 did. */
function storeUnchecked(spec: ServiceSpec): Command<unknown> {
  return (state, context) => {
    const outcome = deployStack(stackOf("ci", [serviceOf("ci", "big", { mode: spec.mode })]))(state, context);
    const changes = outcome.changes.map((change) =>
      change.op === "put" && change.kind === "serviceVersion"
        ? { ...change, record: { ...change.record, spec, templateHash: "large" } }
        : change,
    );
    return { ...outcome, changes };
  };
}

function running({ engine }: Host, service: string): readonly string[] {
  return engine.running.filter(({ request }) => request?.task.serviceName === service).map(({ id }) => id);
}

const TOO_LARGE: readonly (readonly [string, ServiceSpec, string])[] = [
  ["environment", withEnvironment(3 * MIB), "ci_big: its specification has 3.1 MiB, and the limit is 2 MiB"],
  ["routes", withRoutes(3 * MIB), "ci_big: its ingress routes have 3.1 MiB, and the limit is 2 MiB"],
];
test.each(TOO_LARGE)("a service with 3 MiB of %s is refused", async (_, spec, message) => {
  await expect(run(started().cluster, deployStack(stackOf("ci", [spec])))).rejects.toThrow(message);
});

test("the options of a mounted volume count towards the size limit of a service's specification", async () => {
  const stack = stackOf("ci", [serviceOf("ci", "big", { replicas: 1, volume: "ci_data" })]);
  const volumes = [{ ...volumeOf("ci", "ci_data"), driverOpts: values(3 * MIB, 4_096) }];
  await expect(run(started().cluster, deployStack({ ...stack, volumes }))).rejects.toThrow("the limit is 2 MiB");
});

test("an update that makes a service's specification too large is refused", async () => {
  const { cluster } = started();
  await run(cluster, deployStack(stackOf("ci", [withEnvironment(0)])));
  const update = updateService({ ref: "ci_big", patch: { env: values(3 * MIB, 64 * 1024) } });
  await expect(run(cluster, update)).rejects.toThrow("the limit is 2 MiB");
});

test("when a node's task assignments exceed the maximum message size, all its tasks still start without a reconnect", async () => {
  const { cluster, host } = started();
  await run(cluster, deployStack(stackOf("ci", [withEnvironment(MIB / 2, 20)])));
  expect(running(host, "ci_big")).toHaveLength(20);
  expect(cluster.running?.coordinator.connectionStatusOf(host.id).sessionCount).toBe(1);
});

test("an agent that lost its state files keeps all containers while it receives its task assignments in several parts", async () => {
  const { cluster, host } = started();
  await run(cluster, deployStack(stackOf("ci", [withEnvironment(MIB / 2, 20)])));
  const before = running(host, "ci_big");
  host.loseFiles();
  cluster.run(30_000);
  expect(host.core?.assignments.tasks.size).toBe(20);
  expect(running(host, "ci_big")).toEqual(before);
});

const { template } = withEnvironment(0);
const preStop = [{ argv: ["x".repeat(9 * MIB)], env: {} }];
const largeHook = { template: { ...template, container: { ...template.container, preStop } } };
const STORED: readonly (readonly [string, ServiceSpec, string])[] = [
  ["environment", withEnvironment(9 * MIB), "cannot send the tasks of ci_big: their size (9.1 MiB)"],
  ["stop hooks", { ...withEnvironment(0), ...largeHook }, "cannot send the tasks of ci_big: their size (9.1 MiB)"],
  ["routes", withRoutes(9 * MIB), "cannot send the ingress routes of ci_big: their size (9.1 MiB)"],
];
test.each(STORED)(
  "an already stored service with 9 MiB of %s is reported and logged, blocks no other service, and can be removed",
  async (_, spec, message) => {
    const { cluster, host } = started();
    const errors: string[] = [];
    cluster.simulation.journal.onError = (_who, error) => void errors.push(error);
    await run(cluster, storeUnchecked(spec));
    await run(cluster, deployStack(stackOf("shop", [serviceOf("shop", "web")])));
    expect(running(host, "shop_web")).toHaveLength(2);
    expect(cluster.running?.coordinator.statusMessageOf(host.id)).toContain(message);
    expect(errors).toEqual([expect.stringContaining(message)]);
    await run(cluster, removeStack({ name: "ci", volumes: false }));
    expect(cluster.state.task.size).toBe(2);
    expect(cluster.running?.coordinator.statusMessageOf(host.id)).toBe("");
  },
);
