// Tests how a join waits until the new node reaches the other nodes.

import { expect, test } from "vitest";
import { type MeshWaitInput, waitForMesh } from "#coordinator/nodes/wait-for-mesh.ts";
import type { Node } from "#core/model/records.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

const nodeNamed = (name: string): Node => ({ id: name, name }) as Node;

/** n3 joins. Its agent can measure after a second, n1 answers at once, and n2 after `handshakeMs`. */
async function join(
  handshakeMs: number,
  losesLargePackets = false,
): Promise<{ problem: string | undefined; tookMs: number }> {
  const clock = new FakeClock();
  const startedMs = clock.bootMs();
  const tookMs = (): number => clock.bootMs() - startedMs;
  const measurePeer: MeshWaitInput["measurePeer"] = async (_, name) => {
    if (tookMs() < 1_000) throw new Error("this node does not know the other node yet");
    const small = { sent: 10, back: name === "n1" || tookMs() >= handshakeMs ? 10 : 0 };
    const full = { sent: 10, back: losesLargePackets ? 0 : small.back, bytes: 1_420 };
    return { nodeId: name, name, endpoint: "192.0.2.7:51820", encryption: "wireguard", hasKey: true, small, full };
  };
  const waiting = waitForMesh({ clock, measurePeer }, nodeNamed("n3"), ["n1", "n2"].map(nodeNamed));
  const result = waiting.then((problem) => ({ problem, tookMs: tookMs() }));
  await clock.advance(60_000);
  return await result;
}

test("a join waits until the last of the other nodes answers through the mesh", async () => {
  expect(await join(5_000)).toEqual({ problem: undefined, tookMs: 5_000 });
});

test("if a node never answers through the mesh, the join names it and the port to open", async () => {
  expect((await join(Infinity)).problem).toMatch(/between n3 and n2.*open UDP port 51820/);
});

test("a join says so if large packets to another node are lost", async () => {
  expect((await join(0, true)).problem).toMatch(/large packets .* from n3 to n1 are lost.*lower the MTU/);
});
