// Tests the arm64 binary on an emulated arm64 host with Debian 13's own kernel. The coordinator runs on this machine, so
// the join also has to choose the binary for another processor.

import { copyFileSync, mkdirSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import type { Cluster } from "../harness/cluster.ts";
import { testPlace } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";
import { download, eventually, joinVms, startVms, untilHealthy, VmLab } from "./vm-lab.ts";

const lab = new VmLab(testPlace());
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startVms(lab, "vm-arm64", ["n1"]);
});
afterAll(() => cluster.down());

test("an arm64 host joins a cluster whose coordinator has another processor", async () => {
  // An emulated processor can need longer for its network than a join waits.
  expect(await joinVms(cluster)).toMatch(/^n1 .* (is ready|has joined, but its network does not work yet)$/);
  await eventually(
    "n1 is ready, with its network and routes",
    () => cluster.coordinator.get<NodeView>("/v1/nodes/n1"),
    ({ presence, fault }) => presence === "ready" && fault === undefined,
  );
  expect(await lab.on("n1", "uname -r")).toMatch(/deb13-cloud-arm64$/);
});

test("the command line on arm64 deploys a service, and the arm64 node runs it and serves its published port", async () => {
  const folder = mkdtempSync(join(lab.directory, "data-"));
  mkdirSync(join(folder, "bin"));
  copyFileSync(lab.busyboxOf("n1"), join(folder, "bin", "busybox"));
  const argv = ["/bin/busybox", "sh", "-c", "busybox uname -m > /index.html; exec busybox httpd -f -p 8080 -h /"];
  await lab.runWith({ env: { LAB_ARCH: "arm64" } }, "registry", "push", "machine:v1", folder, JSON.stringify(argv));
  await lab.shareSocket("n1", cluster.coordinator.socketPath, "/run/coordinator.sock");
  const cli = `${AGENT_BINARY} --host /run/coordinator.sock`;

  const file = JSON.stringify({ services: { web: { image: `${lab.registry}/machine:v1`, ports: ["8080:8080"] } } });
  await lab.on("n1", `echo '${file}' | ${cli} deploy -f - --name edge --detach`);
  await untilHealthy(new LabStack(cluster, "edge"), "web");
  expect(await eventually("the port answers", () => download(`http://${lab.ip("n1")}:8080/`))).toBe("aarch64\n");
  expect(await lab.on("n1", `${cli} ps`)).toMatch(/edge_web\.1 .*running/);
});
