// Tests a site that is cut off, on hosts behind NAT: the gateway n1, and e1 and e2 in a shop with a lease of 15 s. The
// shop's uplink has 1 Mbit/s, a round trip of 300 ms and 2 % loss.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { BINARY, type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const DEVICES = ["e1", "e2"];
const lab = testLab();
let cluster: Cluster;
let stack: LabStack;

function services(pageVersion: string): Readonly<Record<string, ServiceText>> {
  const service = (tag: string, replicas: number, constraint: string): ServiceText => ({
    image: stack.image(tag),
    hostname: "{{.Node.Hostname}}",
    stop_grace_period: "1s",
    deploy: { replicas, placement: { constraints: [constraint] } },
  });
  return {
    till: service("v1", 2, "node.site == shop"),
    stock: service("v1", 1, "node.hostname == e2"),
    page: service(pageVersion, 1, "node.hostname == e1"),
    office: service(pageVersion, 1, "node.site == main"),
  };
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
  const { coordinator } = cluster;
  await coordinator.must(["node", "update", "n1", "--gateway", lab.ip("n1")]);
  await lab.addSite("shop", "ready", ...DEVICES);
  for (const device of DEVICES) {
    await lab.copy(BINARY, device, "/root/davit");
    const token = await coordinator.must(["node", "invite", device, "--site", "shop"]);
    await lab.on(device, `/root/davit join ${token.trim()}`);
  }
  await coordinator.must(["site", "update", "shop", "--lease", "15s"]);
  stack = new LabStack(cluster, "outage");
  await stack.mustDeploy(services("v1"));
  await lab.shape("shop", 150, 0, 2, 1_000);
});
afterAll(() => cluster.down());

async function untilDevicesAre(presence: NodeView["presence"], timeoutMs: number): Promise<void> {
  await waitUntil(`both devices are ${presence}`, timeoutMs, async () => {
    const nodes = await cluster.coordinator.get<readonly NodeView[]>("/v1/nodes");
    return nodes.every((node) => !DEVICES.includes(node.name) || node.presence === presence);
  });
}

/** Waits until the `page` or `stock` task on a device gets a page with this text from a service. */
async function untilAnswered(device: string, service: string, text: string): Promise<void> {
  const caller = `$(docker ps -q --filter label=davit.service=outage_${device === "e1" ? "page" : "stock"})`;
  await waitUntil(`${device} gets ${text} from ${service}`, 90_000, async () => {
    const { stdout } = await lab.shell(device, `timeout 3 docker exec ${caller} wget -qO- http://${service}:8080/`);
    return stdout.includes(text);
  });
}

async function tillTaskIds(): Promise<readonly string[]> {
  return (await stack.tasks("till", true)).map(({ id }) => id).sort();
}

test("a site that is cut off keeps serving over a reboot, gets no new tasks, and catches up when it is back", async () => {
  const [taskIds, containers] = [await tillTaskIds(), await stack.containers("till", ["e2"])];
  await lab.cut("shop", "all");
  // The lease of 60 s from the join must run out first.
  await untilDevicesAre("lost", 120_000);

  const { exitCode, stdout, stderr } = await stack.deploy(services("v2"), ["--timeout", "40s"]);
  expect({ exitCode, output: stdout + stderr }).toEqual({ exitCode: 0, output: expect.stringContaining("offline") });

  await untilAnswered("e1", "stock", "host=e2");
  await lab.crash("e1");
  await lab.start("e1");
  await lab.wait("e1");
  await untilAnswered("e1", "stock", "host=e2");
  await untilAnswered("e2", "page", "version=v1");

  await lab.heal();
  await untilDevicesAre("ready", 90_000);
  await untilAnswered("e2", "page", "version=v2");
  expect(await tillTaskIds()).toEqual(taskIds);
  expect(await stack.containers("till", ["e2"])).toEqual(containers);
}, 360_000);
