// Tests the coordinator's SSH connections to real nodes: over a slow link, and relayed through another node.

import { afterAll, beforeAll, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { TRANSFER_KEEP_ALIVE, connect, CONTROL_KEEP_ALIVE, type KeepAlive } from "#ssh/connection/connection.ts";
import { NodeLinks, type NodeTarget } from "#ssh/links/node-links.ts";
import { SshHostShell } from "#ssh/shell/host-shell.ts";
import { clusterKey, dialPolicy, join, lab, newHost, userKey, opensSessionVia } from "../harness/ssh-lab.ts";

/** With a heartbeat every 2 s and a lease of 6 s, one round trip may take this long. */
const MAX_ROUND_TRIP_MS = 2_000;
const links = new NodeLinks({ privateKey: clusterKey, dialPolicy });
const nodes: NodeTarget[] = [];

beforeAll(async () => {
  for (const name of ["linka", "linkb"]) {
    const address = await newHost(name);
    const { hostKey } = await join({ host: address });
    nodes.push({ id: asId(name), name, address: { host: address, port: 22 }, hostKey, jump: [] });
  }
});

afterAll(async () => {
  links.close();
  await lab.destroy("linka", "linkb");
});

function nodeAt(index: number): NodeTarget {
  const node = nodes[index];
  if (node === undefined) throw new Error(`there is no node ${index}`);
  return node;
}

async function shellOn(node: NodeTarget, keepAlive: KeepAlive): Promise<SshHostShell> {
  const target = { user: "root", ...node.address };
  const hop = {
    target,
    credentials: { identities: [userKey()] },
    hostKeyRule: { kind: "pinned", hostKey: node.hostKey },
  } as const;
  const connection = await connect([hop], {
    dialPolicy,
    keepAlive,
    connectTimeoutMs: 5_000,
    handshakeTimeoutMs: 10_000,
  });
  return new SshHostShell(connection, { rootAccess: "is-root" });
}

test("four concurrent uploads to a node over a slow link do not block the coordinator's control connection to that node", async () => {
  const node = nodeAt(0);
  await lab.shape(node.name, 40, 5, 1);
  const bulk = await shellOn(node, TRANSFER_KEEP_ALIVE);
  const control = await shellOn(node, CONTROL_KEEP_ALIVE);
  const content = new Uint8Array(4_000_000).fill(7);
  const state = { isUploading: true };
  const uploads = Promise.all(
    [1, 2, 3, 4].map((count) => bulk.exec(["dd", `of=/root/up-${count}`], { stdin: content, timeoutMs: 600_000 })),
  );
  const ended = uploads.finally(() => (state.isUploading = false));
  const roundTripsMs: number[] = [];
  while (state.isUploading) {
    const startMs = performance.now();
    await control.exec(["true"]);
    roundTripsMs.push(performance.now() - startMs);
  }
  await ended;
  expect(roundTripsMs.length).toBeGreaterThan(3);
  expect(Math.max(...roundTripsMs)).toBeLessThan(MAX_ROUND_TRIP_MS);
  expect(await lab.on(node.name, "sha256sum /root/up-* | cut -c1-64 | sort -u | wc -l")).toBe("1");
  await lab.unshape(node.name);
  await Promise.all([bulk.close(), control.close()]);
});

test("the coordinator reaches a node through another node, and verifies the target's own host key", async () => {
  const stream = await links.openControlStream(nodeAt(1), nodeAt(0));
  const frame = await new Promise((resolve) => stream.onFrame(resolve));
  expect(frame).toMatchObject({ type: "challenge" });
  stream.close("done");
  expect(await opensSessionVia(links, { ...nodeAt(1), hostKey: nodeAt(0).hostKey }, nodeAt(0))).toBe(false);
});

test("a node that is cut off from the other nodes is not reachable through them", async () => {
  await lab.cut("linkb");
  expect(await opensSessionVia(links, nodeAt(1), nodeAt(0))).toBe(false);
  await lab.heal();
  expect(await opensSessionVia(links, nodeAt(1), nodeAt(0))).toBe(true);
});

test("the control stream to a node closes within 7.5 s after the node's link is cut", async () => {
  const stream = await links.openControlStream(nodeAt(1));
  stream.onFrame(() => undefined);
  const ended = new Promise<string>((resolve) => stream.onClose(resolve));
  await lab.cut("linkb", "all");
  const startMs = performance.now();
  expect(await ended).toBe("the host stopped answering");
  expect(performance.now() - startMs).toBeLessThan(7_500);
  await lab.heal();
});
