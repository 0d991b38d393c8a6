// Tests new host keys, new addresses and the key on jump hosts, against SSH servers on loopback.

import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { AddressChangeController } from "#coordinator/nodes/address-change-controller.ts";
import { describeReplacedNodes } from "#coordinator/nodes/join.ts";
import { removeKeyFromUnusedJumpHosts, verifyHostKey } from "#coordinator/nodes/node-access.ts";
import { DavitError, type NodeConnectionError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import type { Node, NodeStatus } from "#core/model/records.ts";
import { emptyState, type World } from "#core/model/world.ts";
import { nodeProblems } from "#core/problems/nodes.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { jumpKeyLine } from "#ssh/install/hops.ts";
import { fingerprintOfKeyLine } from "#ssh/keys/host-keys.ts";
import { NodeLinks } from "#ssh/links/node-links.ts";
import { nodeView } from "#test/cli/views.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { closeFakeHosts, type FakeHost, makeKey, startFakeHost } from "#test/ssh/fake-host.ts";

const clusterKey = makeKey();
const links = new NodeLinks({ privateKey: clusterKey.privateKey, dialPolicy: new DialPolicy() });
const OLD_KEY = makeKey().publicKey;

afterEach(closeFakeHosts);

const startHost = (): Promise<FakeHost> => startFakeHost({ authorized: [clusterKey.publicKey] });
const hopOf = ({ target, hostKey }: FakeHost): Node["jump"][number] => ({ ...target, hostKey });

function nodeAt(name: string, host: string, port = 22, fields: Partial<Node> = {}): Node {
  return { id: asId(name), name, address: { host, port }, hostKey: OLD_KEY, jump: [], ...fields } as Node;
}

test("after a node's SSH login has timed out, that node gets more time for its next login", async () => {
  const silentServer = createServer((socket) => socket.on("error", () => undefined).resume());
  await new Promise<void>((resolve) => void silentServer.listen(0, "127.0.0.1", resolve));
  const { port } = silentServer.address() as AddressInfo;
  const impatientLinks = new NodeLinks({
    privateKey: clusterKey.privateKey,
    dialPolicy: new DialPolicy(),
    handshakeTimeoutsMs: { normal: 10, slow: 20 },
  });
  const login = (name: string) => impatientLinks.readHostKeys(nodeAt(name, "127.0.0.1", port));
  await expect(login("n1")).rejects.toThrow("the SSH login did not finish within 0.01 s");
  await expect(login("n1")).rejects.toThrow("the SSH login did not finish within 0.02 s");
  await expect(login("n2")).rejects.toThrow("the SSH login did not finish within 0.01 s");
  silentServer.close();
});

test("after a node has not opened a socket stream in time, it gets more time for the next one", async () => {
  const host = await startFakeHost({ authorized: [clusterKey.publicKey], ignoresSocketRequests: true });
  const impatientLinks = new NodeLinks({
    privateKey: clusterKey.privateKey,
    dialPolicy: new DialPolicy(),
    dialTimeoutsMs: { normal: 10, slow: 20 },
  });
  const node = nodeAt("n1", host.target.host, host.target.port, { hostKey: host.hostKey });
  await expect(impatientLinks.openMemberStream(node)).rejects.toThrow("no answer within 0.01 s");
  await expect(impatientLinks.openMemberStream(node)).rejects.toThrow("no answer within 0.02 s");
});

test("when a host key changes, the error names the new key but no command, and only this key's fingerprint is accepted", async () => {
  const host = await startHost();
  const node = nodeAt("n2", host.target.host, host.target.port);
  const fingerprint = fingerprintOfKeyLine(host.hostKey);
  await expect(links.openControlStream(node)).rejects.toThrow(/got SHA256:\S+$/);
  await expect(links.openControlStream(node)).rejects.toMatchObject({
    failure: { kind: "host_key_changed", fingerprint },
  });
  await expect(verifyHostKey(links, node, fingerprintOfKeyLine(makeKey().publicKey))).rejects.toThrow(
    "host key changed",
  );
  expect(fingerprintOfKeyLine((await verifyHostKey(links, node, fingerprint)).hostKey)).toBe(fingerprint);
});

test("when a jump host is down, the error identifies it as a jump host and suggests a remedy for that host", async () => {
  const [host, bastion] = [await startHost(), await startHost()];
  const node = nodeAt("n3", host.target.host, host.target.port, { jump: [hopOf(bastion)] });
  closeFakeHosts();
  const { message, failure } = (await links
    .openControlStream(node)
    .catch((error: unknown) => error)) as NodeConnectionError;
  expect(message).toContain("cannot connect to the jump host ");
  const facts = { coordinatorVersion: "", isFailoverSuspended: false, coordinatorPauseOf: () => undefined };
  expect(nodeProblems(nodeView("n3", { presence: "lost", connectionFailure: failure }), facts)[0]?.remedy).toContain(
    "jump host",
  );
});

test("the error for a jump host's changed SSH key says that it is not the node's key", async () => {
  const jump = [{ ...hopOf(await startHost()), hostKey: OLD_KEY }];
  await expect(links.openControlStream(nodeAt("n3", "127.0.0.1", 1, { jump }))).rejects.toMatchObject({
    failure: { kind: "host_key_changed", isJumpHost: true },
  });
});

test("a user can also accept a jump host's new key by giving its fingerprint", async () => {
  const [host, bastion] = [await startHost(), await startHost()];
  const jump = [{ ...bastion.target, hostKey: OLD_KEY }];
  const node = nodeAt("n2", host.target.host, host.target.port, { hostKey: host.hostKey, jump });
  const keys = await verifyHostKey(links, node, fingerprintOfKeyLine(bastion.hostKey));
  expect(keys.jump.map(({ hostKey }) => fingerprintOfKeyLine(hostKey))).toEqual([
    fingerprintOfKeyLine(bastion.hostKey),
  ]);
  await expect(verifyHostKey(links, { ...node, ...keys }, fingerprintOfKeyLine(OLD_KEY))).rejects.toThrow(
    "it presents the host key",
  );
});

test("removing the last node behind a jump host also removes the cluster's key from the jump host, and a failure to do so is reported", async () => {
  const bastion = await startHost();
  const [first, second] = ["n1", "n2"].map((name) => nodeAt(name, name, 22, { jump: [hopOf(bastion)] })) as [
    Node,
    Node,
  ];
  const state = emptyState();
  state.node.set(second.id, second);
  expect([await removeKeyFromUnusedJumpHosts(links, state, first, false), bastion.commands]).toEqual([[], []]);
  state.node.clear();
  expect((await removeKeyFromUnusedJumpHosts(links, state, second, true))[0]).toContain(
    "a host that is being added may need it",
  );
  expect((await removeKeyFromUnusedJumpHosts(links, state, second, false))[0]).toContain(
    "removed the cluster's key from the jump host",
  );
  expect(bastion.commands).toHaveLength(1);
  await bastion.close();
  expect((await removeKeyFromUnusedJumpHosts(links, state, second, false))[0]).toContain(
    "the cluster's key stays on the jump host",
  );
});

test("the forced SSH command on a jump host deletes only the line with the cluster's key", () => {
  const home = mkdtempSync(join(tmpdir(), "davit-jump-"));
  const line = jumpKeyLine(clusterKey.publicKey);
  const others = `${OLD_KEY} admin\n${jumpKeyLine(makeKey().publicKey)}\n`;
  mkdirSync(join(home, ".ssh"));
  writeFileSync(join(home, ".ssh/authorized_keys"), `${line}\n${others}`);
  expect(spawnSync("sh", ["-c", /command="([^"]*)"/.exec(line)?.[1] ?? ""], { cwd: home }).status).toBe(0);
  expect(readFileSync(join(home, ".ssh/authorized_keys"), "utf8")).toBe(others);
});

test.each([
  [
    "suggested if its SSH server answers there",
    "192.0.2.22",
    "n2 now sends its packets from 192.0.2.22. To use this address, run `davit node update n2 --address 192.0.2.22:2222`",
  ],
  ["not suggested if it belongs to a router", "203.0.113.1", undefined],
])("when a lost node sends from a new address, that address is %s", async (_, source, expected) => {
  const clock = new FakeClock();
  const [ready, lost] = [nodeAt("n1", "192.0.2.1"), nodeAt("n2", "192.0.2.2", 2222)];
  const state = emptyState();
  for (const node of [ready, lost]) state.node.set(node.id, node);
  state.nodeStatus.set(lost.id, { meshKey: "key2=" } as NodeStatus);
  const presence = new Map([
    [ready.id, "ready"],
    [lost.id, "lost"],
  ]);
  const context = { ...controllerContext(clock), worldOf: () => ({ state, presence }) as unknown as World };
  let loginCount = 0;
  const controller = new AddressChangeController(context, {
    shell: ({ name }) => ({
      target: name,
      exec: async () => ({ exitCode: 0, stdout: `key2=\t${source}:51820\n`, stderr: "" }),
    }),
    links: {
      readHostKeys: async (node) => {
        if (node.address.host !== "192.0.2.22") throw new DavitError("ssh_failed", "no answer");
        loginCount += 1;
        return node;
      },
    },
  });
  controller.start();
  await clock.advance(6_000);
  expect(controller.adviceFor(lost)?.message).toBe(expected);
  await clock.advance(29_000);
  expect(loginCount).toBeLessThanOrEqual(2);
});

test("when a reinstalled host joins, davit mentions the node that previously had the host's address", () => {
  const nodes = [nodeAt("n2", "192.0.2.2"), nodeAt("n3", "192.0.2.3"), nodeAt("n3-2", "192.0.2.3")];
  const state = { ...emptyState(), node: new Map(nodes.map((node) => [node.id, node])) };
  expect(describeReplacedNodes(state, asId("n3-2"))).toEqual([expect.stringContaining("davit node rm --force n3")]);
});
