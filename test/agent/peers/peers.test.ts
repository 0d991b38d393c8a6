// Tests how the listening agent checks streams from peers: who may connect, which tasks they may report on, and how
// much they may send.

import { beforeEach, describe, expect, test } from "vitest";
import { settle } from "#test/fakes/fake-clock.ts";
import { taskId } from "../agent-world.ts";
import { until } from "../link.ts";
import {
  endpoint,
  keys,
  nodeOf,
  PEER,
  PeerWorld,
  type Queue,
  withChallenge,
  SELF,
  THIRD,
  tokenOf,
} from "./peer-world.ts";

let world: PeerWorld;
beforeEach(() => {
  world = new PeerWorld();
});

describe("peer authentication", () => {
  test("an agent accepts a peer node that signs a challenge with the key listed for that node in the network configuration", async () => {
    await world.begin();
    await world.authenticatedStream();
    expect(world.standing(2)).toBe("waiting");
    expect(world.changes).toBe(1);
  });

  test("a peer stream is closed if its token is malformed or replayed, or has the wrong key, node, audience or scope", async () => {
    await world.begin();
    const first = await world.connect();
    const challenge = world.nonceOf(first);
    const good = await tokenOf(PEER, { challenge });
    const bad: readonly (readonly [string, string])[] = [
      ["nothing", ""],
      ["no token", "x".repeat(100)],
      ["too long", "x".repeat(1_000_000)],
      ["another node's key", await tokenOf(THIRD, { iss: PEER, sub: PEER })],
      ["another node", await tokenOf(PEER, { iss: THIRD })],
      ["another listener", await tokenOf(PEER, { aud: THIRD })],
      ["another use", await tokenOf(PEER, { scope: "agent:session" })],
      ["a recorded answer", good],
    ];
    for (const [what, token] of bad) {
      const stream = await world.connect();
      const own = what.startsWith("another") ? await withChallenge(token, world.nonceOf(stream)) : token;
      expect(await closeReasonFor(stream, own), what).toBeDefined();
      await world.reportReady(stream);
    }
    expect(world.standing(2)).toBe("in");
    expect(world.changes).toBe(0);
  });

  test("a peer stream is closed if it comes from an unknown address or sends a report before it authenticates", async () => {
    await world.begin();
    const stranger = await world.connect("10.210.0.77");
    expect(stranger.peer?.closed).toBe("not a peer");
    const hasty = await world.connect();
    await world.reportReady(hasty);
    expect(hasty.peer?.closed).toContain("unknown message");
    expect(world.standing(2)).toBe("in");
  });

  test("an agent accepts a peer node only while the network configuration lists that node with the same key", async () => {
    await world.begin();
    const stream = await world.authenticatedStream();
    world.follow(nodeOf(SELF, 1), nodeOf(THIRD, 3));
    await settle();
    expect(stream.peer?.closed).toBe("not a peer any more");
    expect(world.standing(2)).toBe("in");
    world.follow(nodeOf(SELF, 1), { ...nodeOf(PEER, 2), agentKey: keys[THIRD]?.publicJwk ?? "" });
    const again = await world.connect();
    expect(await closeReasonFor(again, await tokenOf(PEER, { challenge: world.nonceOf(again) }))).toBeDefined();
  });

  test("a peer stream that does not authenticate in time is closed", async () => {
    await world.begin();
    const stream = await world.connect();
    await world.clock.advance(6_000);
    expect(stream.peer?.closed).toBe("authentication timed out");
  });
});

describe("readiness reports of peers", () => {
  test("a peer node's readiness report affects only the tasks that run on that peer", async () => {
    await world.begin();
    const stream = await world.authenticatedStream(2, 3, 99);
    world.endpoints = [endpoint(SELF, 1), endpoint(PEER, 2), endpoint(PEER, 4, "waiting"), endpoint(THIRD, 3)];
    await world.reportReady(stream, 4);
    expect([2, 4, 3].map((number) => world.standing(number))).toEqual(["waiting", "in", "in"]);
    await world.reportReady(stream, 2);
    expect([2, 4, 3].map((number) => world.standing(number))).toEqual(["in", "waiting", "in"]);
  });

  test("a peer node's readiness report cannot put a deregistered endpoint back into load balancing", async () => {
    await world.begin();
    world.endpoints = [endpoint(PEER, 2, "out")];
    await world.authenticatedStream(2);
    expect(world.standing(2)).toBe("out");
  });

  test("a peer node's readiness report triggers no update if it changes nothing", async () => {
    await world.begin();
    const stream = await world.authenticatedStream(2);
    for (let round = 0; round < 10; round++) await world.reportReady(stream, 2);
    expect(world.changes).toBe(0);
  });

  test("a task that the routes newly call ready gets connections for three seconds, although its node has not reported it", async () => {
    await world.begin();
    const stream = await world.authenticatedStream(2);
    world.setEndpoints(endpoint(PEER, 2, "out"), endpoint(PEER, 4));
    for (let second = 0; second < 3; second++) {
      await world.reportReady(stream, 2);
      expect([world.standing(4), world.changes]).toEqual(["in", 0]);
      await world.clock.advance(1_000);
    }
    await world.reportReady(stream, 2);
    await world.clock.advance(500);
    expect([world.standing(4), world.changes]).toEqual(["waiting", 1]);
  });

  test("a task that the routes newly call ready keeps its connections if its agent hangs before it has reported the task", async () => {
    await world.begin();
    await world.authenticatedStream(2);
    world.setEndpoints(endpoint(PEER, 4));
    await world.clock.advance(8_000);
    expect([world.standing(4), world.changes]).toEqual(["in", 0]);
  });

  test("a task that its node drops gets no connections, also if the routes call it ready just before or after", async () => {
    await world.begin();
    const stream = await world.authenticatedStream(4);
    await world.reportReady(stream);
    world.setEndpoints(endpoint(PEER, 4), endpoint(PEER, 5));
    await world.reportReady(stream, 5);
    await world.reportReady(stream);
    expect([world.standing(4), world.standing(5)]).toEqual(["waiting", "waiting"]);
  });

  test("a node has no streams or probes to another site, and takes the state of its endpoints from the routes", async () => {
    world.links.isThere = false;
    world.links.canDial = false;
    world.endpoints = [endpoint(PEER, 2), endpoint(PEER, 4, "waiting"), endpoint(THIRD, 3)];
    await world.begin({ ...nodeOf(SELF, 1), site: "shop" }, nodeOf(PEER, 2), { ...nodeOf(THIRD, 3), site: "shop" });
    await world.clock.advance(10_000);
    expect([2, 4, 3].map((number) => world.standing(number))).toEqual(["in", "waiting", "out"]);
    expect([world.peers.unreachablePeers, [...new Set(world.links.tried)]]).toEqual([[THIRD], ["10.210.3.9"]]);
    expect((await world.connect("10.210.0.2")).peer?.closed).toBe("not a peer");
  });

  test("a peer stream is closed if its messages are too frequent, too large or malformed", async () => {
    await world.begin();
    const often = await world.authenticatedStream(2);
    for (let round = 0; round < 100; round++) await world.reportReady(often, 2);
    expect(often.peer?.closed).toBe("too many messages");
    const forms: readonly { readonly type: string; readonly [field: string]: unknown }[] = [
      { type: "ready" },
      { type: "ready", tasks: "all" },
      { type: "ready", tasks: [1] },
      { type: "ready", tasks: ["../../etc"] },
      { type: "ready", tasks: Array.from({ length: 5_000 }, (_, at) => taskId(at)) },
      { type: "hide", tasks: [taskId(3)] },
      { type: "speak", token: "again" },
    ];
    for (const form of forms) {
      const stream = await world.authenticatedStream(2);
      stream.send(form);
      await settle();
      expect(stream.peer?.closed, JSON.stringify(form).slice(0, 60)).toBeDefined();
    }
    expect(world.standing(3)).toBe("in");
  });

  test("a peer's newest stream replaces its older one, and only a few streams per peer may be open", async () => {
    await world.begin();
    const old = await world.authenticatedStream(2);
    await world.authenticatedStream();
    expect(old.peer?.closed).toBe("replaced by a newer stream");
    expect(world.standing(2)).toBe("waiting");
    const many = [];
    for (let count = 0; count < 20; count++) many.push(await world.connect());
    expect(many.filter((stream) => stream.peer?.closed === undefined)).toHaveLength(3);
    const other = await world.connect("10.210.0.3");
    expect(other.peer?.closed).toBeUndefined();
  });
});

/** Sends a token, waits until the listener closes the stream and returns the reason. */
async function closeReasonFor(stream: Queue, token: string): Promise<string | undefined> {
  stream.send({ type: "speak", token });
  await until("the listener has cut the stream", () => stream.peer?.closed !== undefined);
  return stream.peer?.closed;
}

describe("questions about newer data", () => {
  const data = { name: "shop_data", generation: "g1" };

  test("an older agent is not asked, because it would close the stream", async () => {
    await world.begin();
    const stream = await world.authenticatedStream();
    world.peers.askAboutData([data]);
    expect(stream.peer?.sent.map(({ type }) => type)).not.toContain("dataQuestion");
  });

  test("only the valid entries in the answer of an authenticated peer count", async () => {
    await world.begin();
    for (const stream of [await world.connect(), await world.authenticatedStream()])
      stream.send({ type: "dataAnswer", current: [null, { ...data, name: "a/b" }, data], superseded: 7 });
    await settle();
    expect(world.dataAnswers).toMatchObject([{ current: [data], superseded: [] }]);
  });
});
