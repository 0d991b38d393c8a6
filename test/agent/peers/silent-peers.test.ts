// Tests how a node decides on the readiness of a silent peer's endpoints, and what the node publishes about its own
// tasks.

import { beforeEach, describe, expect, test } from "vitest";
import { createVerifier } from "#auth/verifier.ts";
import { settle } from "#test/fakes/fake-clock.ts";
import { MeshTraffic } from "#workers/agent/peers/mesh-traffic.ts";
import { PEER_INTERVAL_MS } from "#workers/agent/peers/peers.ts";
import { taskId } from "../agent-world.ts";
import { until } from "../link.ts";
import { acknowledgementCount, endpoint, keys, nodeOf, PEER, PeerWorld, type Queue, SELF } from "./peer-world.ts";

let world: PeerWorld;
beforeEach(() => {
  world = new PeerWorld();
});

/** Sends a challenge as the first peer that the node dialled, and waits for the node's answer. */
async function challenged(
  fields: object = {},
): Promise<{ readonly stream: Queue; readonly frames: { readonly type: string }[] }> {
  const [stream] = world.links.dialled;
  if (stream === undefined) throw new Error("it speaks to its peers");
  const frames: { readonly type: string }[] = [];
  stream.onFrame((frame) => void frames.push(frame));
  stream.send({ type: "challenge", nonce: "1234", ...fields });
  await until("it answers", () => frames.length > 0);
  return { stream, frames };
}

describe("a peer that falls silent", () => {
  const SILENCE_MS = 4 * PEER_INTERVAL_MS;

  test("when a peer node stops reporting, its endpoints are probed: two failed probes mark one as not ready, and one success as ready again", async () => {
    await world.begin();
    await world.authenticatedStream(2);
    world.endpoints = [endpoint(PEER, 2)];
    await world.clock.advance(SILENCE_MS);
    expect(world.links.tried.length).toBeGreaterThan(0);
    expect(world.standing(2)).toBe("in");
    world.links.isThere = false;
    await world.clock.advance(3 * PEER_INTERVAL_MS);
    expect(world.standing(2)).toBe("out");
    expect(world.changes).toBe(1);
    world.links.isThere = true;
    await world.clock.advance(2 * PEER_INTERVAL_MS);
    expect(world.standing(2)).toBe("in");
  });

  test("a peer node's endpoints are not probed while that peer keeps sending readiness reports", async () => {
    await world.begin();
    world.endpoints = [endpoint(PEER, 2)];
    world.links.isThere = false;
    const stream = await world.authenticatedStream(2);
    for (let round = 0; round < 20; round++) {
      await world.clock.advance(PEER_INTERVAL_MS);
      await world.reportReady(stream, 2);
    }
    expect(world.links.tried).toEqual([]);
    expect(world.standing(2)).toBe("in");
  });

  test("when a peer node goes silent, its 'ready' reports expire at once, but its 'not ready' reports last ten seconds or until a coordinator connects", async () => {
    await world.begin();
    world.endpoints = [endpoint(PEER, 2), endpoint(PEER, 4, "waiting")];
    await world.authenticatedStream(4);
    expect([world.standing(2), world.standing(4)]).toEqual(["waiting", "in"]);
    await world.clock.advance(SILENCE_MS);
    expect([world.standing(2), world.standing(4)]).toEqual(["waiting", "waiting"]);
    world.isGranted = false;
    await world.clock.advance(60_000);
    expect(world.standing(2)).toBe("waiting");
    world.isGranted = true;
    await world.clock.advance(PEER_INTERVAL_MS);
    expect(world.standing(2)).toBe("in");
  });

  test("when the coordinator marks an endpoint as not ready, an unresponsive peer's last 'ready' report overrides this only until the report expires", async () => {
    await world.begin();
    world.endpoints = [endpoint(PEER, 2)];
    await world.authenticatedStream(2);
    world.endpoints = [endpoint(PEER, 2, "waiting")];
    world.peers.routesChanged();
    expect([world.standing(2), world.changes]).toEqual(["in", 0]);
    await world.clock.advance(SILENCE_MS);
    expect([world.standing(2), world.changes]).toEqual(["waiting", 1]);
  });

  test("when a peer node stops reporting, all its endpoints are probed, in batches of limited size", async () => {
    await world.begin();
    world.endpoints = Array.from({ length: 150 }, (_, at) => ({ ...endpoint(PEER, 2), address: `10.210.2.${at}` }));
    await world.clock.advance(SILENCE_MS);
    const first = world.links.tried.length;
    expect(first).toBeLessThanOrEqual(64 * 2);
    await world.clock.advance(3 * PEER_INTERVAL_MS);
    expect(new Set(world.links.tried).size).toBe(150);
  });
});

describe("heartbeats", () => {
  /** Connects the node and one peer in both directions. Returns a function that lets a second pass. */
  async function connected(challenge: object) {
    await world.begin(nodeOf(SELF, 1), nodeOf(PEER, 2));
    const incoming = await world.authenticatedStream(2);
    const { stream } = await challenged(challenge);
    const types: string[] = [];
    const peer = { isUp: true };
    stream.onFrame(({ type }) => {
      types.push(type);
      if (type === "ready" && peer.isUp) stream.send({ type: "heard" });
    });
    stream.send({ type: "heard" });
    const pass = async (seconds: number): Promise<readonly string[]> => {
      for (let second = 0; second < seconds; second++) {
        if (peer.isUp) incoming.send({ type: "same" });
        await world.clock.advance(1_000);
      }
      return types.splice(0);
    };
    await pass(1);
    return { incoming, stream, peer, pass };
  }

  test("while nothing changes, a peer with a davit 0.3.0 agent gets a heartbeat each second and nothing else", async () => {
    const { pass } = await connected({ acceptsHeartbeats: true });
    expect(await pass(60)).toEqual(Array.from({ length: 60 }, () => "same"));
  });

  test("a peer that accepts short heartbeats gets heartbeats with an empty type", async () => {
    const { pass } = await connected({ acceptsHeartbeats: true, acceptsShortHeartbeats: true });
    expect(await pass(2)).toEqual(["", ""]);
  });

  test("a peer with a current agent gets heartbeats while it asks for them, and otherwise one in 30 seconds", async () => {
    const { stream, pass } = await connected({ acceptsHeartbeats: true, heartbeatsOnRequest: true });
    expect(await pass(60)).toEqual(["same", "same"]);
    stream.send({ type: "watch", isOn: true });
    await settle();
    expect(await pass(0)).toEqual(["same"]);
    expect(await pass(3)).toEqual(["same", "same", "same"]);
    stream.send({ type: "watch", isOn: false });
    expect(await pass(10)).toEqual([]);
  });

  test("a test connection is closed when the peer has answered it, or after a second without an answer", async () => {
    const { pass } = await connected({ acceptsHeartbeats: true });
    const nextTestConnection = async (): Promise<Queue | undefined> => {
      const count = world.links.dialled.length;
      for (let second = 0; second < 30 && world.links.dialled.length === count; second++) await pass(1);
      return world.links.dialled[count];
    };
    const answered = await nextTestConnection();
    expect(answered).toMatchObject({ closed: undefined });
    answered?.send({ type: "challenge", nonce: "n" });
    await settle();
    expect(answered?.closed).toBeDefined();
    const unanswered = await nextTestConnection();
    expect(unanswered).toMatchObject({ closed: undefined });
    await pass(1);
    expect(unanswered?.closed).toBeDefined();
  });

  test("an older agent, which would close the stream, is not asked for heartbeats", async () => {
    const { incoming, pass } = await connected({ acceptsHeartbeats: true });
    await pass(3);
    expect(incoming.peer?.sent.map(({ type }) => type)).toEqual(["challenge", "heard", "heard"]);
  });

  test("a peer with a davit 0.2.0 agent is sent the list of ready tasks twice a second instead of heartbeats", async () => {
    const { pass } = await connected({});
    expect(await pass(2)).toEqual(["ready", "ready", "ready", "ready"]);
  });

  test("a peer node's heartbeats keep the peer's last report valid, and the receiving node does not acknowledge them", async () => {
    world.endpoints = [endpoint(PEER, 2, "waiting"), endpoint(PEER, 4)];
    const { incoming, pass } = await connected({ acceptsHeartbeats: true });
    await pass(20);
    expect([world.standing(2), world.standing(4), world.links.tried]).toEqual(["in", "waiting", []]);
    expect(acknowledgementCount(incoming)).toBe(2);
  });

  test("a peer stream is closed if it sends a heartbeat before any report", async () => {
    await world.begin();
    const stream = await world.connect();
    stream.send({ type: "same" });
    await settle();
    expect(stream.closed).toBeDefined();
  });

  test("a node closes its stream to a peer that has fallen silent and acknowledges nothing", async () => {
    const { stream, peer, pass } = await connected({ acceptsHeartbeats: true });
    peer.isUp = false;
    await pass(5);
    expect(stream.closed).toBeDefined();
  });

  test("the endpoints of a dead peer leave load balancing 1.75 seconds after its last report, also the second time", async () => {
    await world.begin(nodeOf(SELF, 1), nodeOf(PEER, 2));
    const stream = await world.authenticatedStream(2);
    world.links.isThere = false;
    for (let outage = 0; outage < 2; outage++) {
      await world.clock.advance(1_749);
      expect(world.standing(2)).toBe("in");
      await world.clock.advance(1);
      expect(world.standing(2)).toBe("out");
      await world.reportReady(stream, 2);
    }
  });
});

test.each([
  ["nothing but keep-alives", [0, 2, 0, 0, 2, 0], false],
  ["two bursts", [0, 500, 500, 0, 0, 0], false],
  ["a request each second", [0, 6, 6, 6, 6, 6], true],
])("if a node's mesh carries %s (packets each second: %j), it counts as having traffic: %s", (_, packets, isActive) => {
  const traffic = new MeshTraffic();
  let count = 0;
  for (const [second, added] of packets.entries()) traffic.record((count += added), 3, second * 1_000);
  expect([traffic.isActive(6_000), traffic.isActive(66_000)]).toEqual([isActive, false]);
});

describe("the local node", () => {
  test("a node relies on the coordinator for the readiness of its own tasks only until it has checked those tasks itself", async () => {
    await world.begin();
    expect(world.standing(1)).toBe("in");
    world.ready = new Set();
    world.peers.readinessChanged();
    expect(world.standing(1)).toBe("waiting");
    expect(world.changes).toBe(1);
    world.ready = undefined;
    expect(world.standing(1)).toBe("in");
  });

  test("a node reports its ready tasks to a peer right after a change and periodically, and merges bursts of changes", async () => {
    await world.begin();
    const { stream, frames } = await challenged();
    const token = (frames[0] as { readonly token?: string }).token ?? "";
    const claims = await createVerifier(() => [keys[SELF]?.publicJwk ?? ""]).verify(token);
    expect(claims).toMatchObject({ iss: SELF, scope: "peer:ready", challenge: "1234" });
    stream.send({ type: "heard" });
    await settle();
    expect(frames.at(-1)).toEqual({ type: "ready", tasks: [taskId(1)] });
    world.ready = new Set();
    world.peers.readinessChanged();
    await world.clock.advance(60);
    expect(frames.at(-1)).toEqual({ type: "ready", tasks: [] });
    const before = frames.length;
    for (let change = 0; change < 1_000; change++) world.peers.readinessChanged();
    await world.clock.advance(60);
    expect(frames.length - before).toBeLessThanOrEqual(2);
    await world.clock.advance(2 * PEER_INTERVAL_MS);
    expect(frames.length - before).toBeGreaterThanOrEqual(2);
  });

  test("a node can wait until its peers acknowledge a change, and stops waiting at the timeout", async () => {
    await world.begin();
    const { stream, frames } = await challenged();
    stream.send({ type: "heard" });
    await settle();
    const waited: string[] = [];
    void world.peers.waitForAcks(10_000).then(() => waited.push("long"));
    void world.peers.waitForAcks(100).then(() => waited.push("short"));
    await world.clock.advance(400);
    expect(waited).toEqual(["short"]);
    for (const { type } of frames) if (type === "ready") stream.send({ type: "heard" });
    await world.clock.advance(60);
    expect(waited).toEqual(["short", "long"]);
  });

  test("a node reopens a peer stream that closes, is refused or gets no answer", async () => {
    await world.begin(nodeOf(SELF, 1), nodeOf(PEER, 2));
    world.links.dialled[0]?.close("gone");
    await world.clock.advance(400);
    expect(world.links.dialled).toHaveLength(2);
    world.links.dialled[1]?.send({ type: "challenge", nonce: "1" });
    await world.clock.advance(10_000);
    expect(world.links.dialled.length).toBeGreaterThan(2);
    world.links.canDial = false;
    world.links.dialled.at(-1)?.close("gone");
    await world.clock.advance(10_000);
    world.links.canDial = true;
    const before = world.links.dialled.length;
    await world.clock.advance(3_000);
    expect(world.links.dialled.length).toBeGreaterThan(before);
  });
});

test("all serving peers have reported once each peer with an endpoint has sent a report", async () => {
  await world.begin();
  world.setEndpoints(endpoint(SELF, 1), endpoint(PEER, 2));
  expect(world.peers.haveAllServingReported).toBe(false);
  await world.authenticatedStream(2);
  expect(world.peers.haveAllServingReported).toBe(true);
});
