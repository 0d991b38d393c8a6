// Tests the commands on a host that is a node, but has no coordinator.

import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { showLocalNode, throwIfOnlyNode, useLocalVolume } from "#cli/operations/nodes/local-node.ts";
import type { LocalStatus } from "#core/protocol/local-status.ts";
import { serveStatus, serveVolumeUse } from "#workers/agent/http/status-socket.ts";
import { Harness } from "../../harness.ts";

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-node-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

async function show(readStatus: () => Promise<LocalStatus>) {
  const runtimeDir = newFolder();
  const server = serveStatus(join(runtimeDir, "status.sock"), readStatus);
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const cli = new Harness();
  const context = cli.context();
  await showLocalNode(context, { name: "pi1", runtimeDir }, false);
  return [context.process.exitCode ?? 0, cli.stdout];
}

test("a command says that the machine is only a node, unless it has a coordinator's data directory", () => {
  const folder = newFolder();
  const [missingSocket, nodeFile] = [join(folder, "data", "davit.sock"), join(folder, "node.json")];
  expect(() => throwIfOnlyNode(missingSocket, nodeFile)).not.toThrow();
  writeFileSync(nodeFile, JSON.stringify({ clusterId: "c", nodeId: "n", nodeName: "pi1" }));
  expect(() => throwIfOnlyNode(missingSocket, nodeFile)).toThrow("this machine is the node pi1");
  expect(() => throwIfOnlyNode(join(folder, "davit.sock"), nodeFile)).not.toThrow();
});

test.each([
  [true, true, 0, /pi1 in site shop, and is connected[^]*n1 at vps:51820 answers\nDocker is down/],
  [true, false, 5, /is not connected[^]*does not answer[^]*outgoing UDP/],
  [false, true, 5, /is not connected[^]*SSH server and the coordinator/],
])(
  "the status of an edge node whose session is open (%s) and whose gateway answers (%s) has the exit code %d",
  async (isConnected, hasAnswered, exitCode, text) => {
    const gateways = [{ name: "n1", endpoint: "vps:51820", hasAnswered }];
    const status = { isConnected, site: "shop", gateways, problems: ["Docker is down"] };
    expect(await show(async () => status)).toEqual([exitCode, expect.stringMatching(text)]);
  },
);

test("the status of a node is an error if its agent gives no answer", async () => {
  await expect(show(() => Promise.reject(new Error("broken")))).rejects.toThrow(
    "agent of the node pi1 does not answer",
  );
});

const WAITING = { name: "shop_data", service: "shop_db", reason: "waits for n3" };

test.each([true, false])(
  "the status of a node names the command that ends a wait only if it works (%s)",
  async (canUse) => {
    const waitingVolumes = [{ ...WAITING, canUse }];
    const [, text] = await show(async () => ({ isConnected: false, gateways: [], problems: [], waitingVolumes }));
    expect(text).toContain("shop_db waits for n3");
    expect(String(text).includes("sudo davit volume use shop_data --node pi1")).toBe(canUse);
  },
);

test("volume use on a node succeeds only if the agent has ended a wait", async () => {
  const node = { name: "pi1", runtimeDir: newFolder() };
  const waits = [
    { ...WAITING, canUse: true },
    { ...WAITING, name: "old", canUse: false },
  ];
  const server = serveVolumeUse(join(node.runtimeDir, "use-volume.sock"), (volume) =>
    waits.filter(({ name }) => name === volume),
  );
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const use = (volume: string) => useLocalVolume(new Harness().context(), node, volume);
  expect([await use("shop_data"), await use("mistyped")]).toEqual([true, false]);
  await expect(use("old")).rejects.toMatchObject({ code: "conflict" });
});
