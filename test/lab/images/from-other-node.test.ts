// Tests on real hosts, with both of Docker's image stores, that a node gets an image from another if its pull fails.

import { afterAll, beforeAll, expect, test } from "vitest";
import type { ServiceView } from "#contract/services/services.ts";
import { pushVersions, request } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: ["ready", "containerd", "docker28"] });
}, 600_000);
afterAll(() => cluster.down());

const davit = (...argv: readonly string[]): Promise<string> => cluster.coordinator.must(argv);

/** Drains all other nodes, and deletes their images, so that only this node's copy is left. */
async function moveTo(stack: LabStack, target: string): Promise<void> {
  await davit("node", "activate", target);
  for (const node of cluster.nodes.filter((one) => one !== target)) {
    await davit("node", "drain", node, "--timeout", "90s");
    await lab.on(node, "docker system prune -af");
  }
  await stack.untilHealthy("db", 1, [target]);
  expect(await davit("exec", "reg_db", "--", "redis-cli", "ping")).toContain("PONG");
}

test("an image that its registry has lost passes from node to node, until the last copy is deleted", async () => {
  await pushVersions(lab, "redis", "gone", ["1"]);
  const stack = new LabStack(cluster, "reg");
  for (const node of ["n2", "n3"]) await davit("node", "pause", node);
  await stack.mustDeploy({ db: { image: `${lab.registry}/gone:1`, tmpfs: ["/data"] } });
  const { imageDigest } = await cluster.coordinator.get<ServiceView>("/v1/services/reg_db");
  await request(lab, `/v2/gone/manifests/${imageDigest}`, { method: "DELETE" });

  await moveTo(stack, "n2");
  await moveTo(stack, "n3");
  await lab.registryDown();
  await moveTo(stack, "n1");

  // The copy is found again after a reboot, when no other node has the image.
  const [before] = await stack.tasks("db");
  await lab.crash("n1");
  await lab.start("n1");
  await waitUntil("the task runs again", 90_000, async () =>
    (await stack.tasks("db")).some(
      ({ attempt, healthy, id }) => healthy === true && (attempt > 1 || id !== before?.id),
    ),
  );

  await lab.registryUp();
  await davit("stop", "reg_db");
  await lab.on("n1", "docker system prune -af");
  await davit("start", "reg_db", "--detach");
  await stack.untilReason("db", /was not found/);
  expect(await davit("status")).toContain("no other node has supplied it");
}, 600_000);

test("while the registry is down, a drain plans the move of a volume, and its service follows", async () => {
  await pushVersions(lab, "redis", "kept", ["1"]);
  const stack = new LabStack(cluster, "kept");
  await stack.mustDeploy({ db: { image: `${lab.registry}/kept:1`, volumes: ["data:/data"] } }, ["data"]);
  await davit("exec", "kept_db", "--", "sh", "-c", "echo orders > /data/note");
  await davit("stack", "rm", "reg", "--yes");
  await davit("node", "activate", "n2");
  await lab.registryDown();
  // Without --yes, a plan that expects the image to be missing is refused.
  await davit("node", "drain", "n1", "--to", "n2");
  await stack.untilHealthy("db", 1, ["n2"]);
  expect(await davit("exec", "kept_db", "--", "cat", "/data/note")).toContain("orders");
  await lab.registryUp();
}, 300_000);
