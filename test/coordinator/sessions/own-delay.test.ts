// Tests that the coordinator's own delay loses no node, and that a dead node is lost all the same. Leases, sessions and
// the dial policy are real. The test plays the event loop and the agents.

import { describe, expect, test } from "vitest";
import { PresenceController } from "#coordinator/sessions/presence-controller.ts";
import { type ReconnectPolicy, Sessions } from "#coordinator/sessions/sessions.ts";
import type { NodeId } from "#core/base/ids.ts";
import { MAX_OWN_DELAY_MS } from "#core/lease/leases.ts";
import { HEARTBEAT_INTERVAL_MS, LEASE_MS } from "#core/model/nodes/lease.ts";
import type { Node } from "#core/model/records.ts";
import { type AgentFrame, HANDSHAKE_VERSION } from "#core/protocol/frames.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { ControlStream } from "#ports/node-session.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { reconnectDelayMs } from "#ssh/links/reconnect.ts";
import { CoordinatorSide, createKeys } from "#test/agent/coordinator-side.ts";
import { createLink, type Link } from "#test/agent/link.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock, settle } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

const WELCOME = { type: "welcome", node: {}, tasks: [], assignmentHashes: {} } as unknown as AgentFrame;
const IDLE_TURN_MS = 10;
/** The round trips of an SSH login. Each needs a turn of the event loop. */
const LOGIN_TURNS = 12;

const { context: SESSION_CONTEXT } = new CoordinatorSide(
  await createKeys(),
  [{ epoch: 1, nonce: "one" }],
  new FakeClock(),
);

/** Each turn works for a while, then runs the timers that are due, and reads the connections last. */
class EventLoop implements Clock {
  #nowMs = 0;
  readonly #timers = new Set<{ readonly atMs: number; readonly run: () => void }>();
  readonly #unread: (() => void)[] = [];

  nowMs = (): number => this.#nowMs;
  bootMs = (): number => this.#nowMs;
  bootId = (): string => "boot";
  sleep = (delayMs: number): Promise<void> => new Promise((resolve) => void this.after(delayMs, resolve));

  after(delayMs: number, run: () => void): Timer {
    const timer = { atMs: this.#nowMs + delayMs, run };
    this.#timers.add(timer);
    return { cancel: () => void this.#timers.delete(timer) };
  }

  nextRead(): Promise<void> {
    return new Promise((resolve) => void this.#unread.push(resolve));
  }

  async turn(workMs: number): Promise<void> {
    this.#nowMs += workMs;
    const arrived = this.#unread.splice(0);
    for (const timer of [...this.#timers].filter(({ atMs }) => atMs <= this.#nowMs).sort((a, b) => a.atMs - b.atMs)) {
      if (this.#timers.delete(timer)) timer.run();
      await settle();
    }
    for (const read of arrived) read();
    await settle();
  }
}

class Cluster {
  readonly loop = new EventLoop();
  readonly ids: readonly NodeId[];
  readonly presence: PresenceController;
  readonly sessions: Sessions;
  readonly deadIds = new Set<NodeId>();
  /** When each node first counted as lost. */
  readonly lostAtMs = new Map<NodeId, number>();
  readonly heardAtMs = new Map<NodeId, number>();
  /** The time that a login takes beside its turns. */
  loginMs = 0;
  /** The time that the coordinator needs to sign, which includes a round trip to its standby. */
  signMs = 0;
  reconnectMs: ReconnectPolicy = reconnectDelayMs;
  readonly #policy = new DialPolicy();
  readonly #links = new Map<NodeId, Link>();

  private constructor(nodeCount: number) {
    const world = new WorldModel();
    this.ids = Array.from({ length: nodeCount }, (_, at) => world.node(`n${at + 1}`));
    this.sessions = new Sessions({
      dialer: { openControlStream: (node, via) => this.#dial(node, via) },
      isLoginQueued: (node) => this.#policy.isLoginQueued(node),
      random: { bytes: (length) => new Uint8Array(length), fraction: () => 0 },
      reconnectMs: (attempt, jitter) => this.reconnectMs(attempt, jitter),
      state: () => world.state,
      context: {
        ...SESSION_CONTEXT,
        clock: this.loop,
        trust: {
          ...SESSION_CONTEXT.trust,
          sessionToken: () => this.loop.sleep(this.signMs).then(() => "token"),
          checkWelcome: async () => {},
        },
        events: {
          ...SESSION_CONTEXT.events,
          onHeartbeat: (id) => (this.heardAtMs.set(id, this.loop.bootMs()), this.presence.heartbeat(id)),
          onClosed: (session, reason) => {
            this.sessions.sessionClosed(session, reason);
            if (!this.sessions.isOpen(session.node.id)) this.presence.contactLost(session.node.id);
          },
        },
      },
      onConnected: () => {},
      pauseReason: () => undefined,
    });
    this.presence = new PresenceController(controllerContext(this.loop, world), {
      probeViaPeers: (id) => this.sessions.probeThrough(id),
      dialAtOnce: (id) => this.sessions.dialAtOnce(id),
      waitsForCoordinator: (id) => this.sessions.waitsForCoordinator(id),
      isShuttingDown: () => false,
      onChange: () => {
        for (const [id, presence] of this.presence.presence)
          if (presence === "lost" && !this.lostAtMs.has(id)) this.lostAtMs.set(id, this.loop.bootMs());
      },
    });
  }

  /** Returns the cluster with all nodes connected, and its last node. */
  static async start(nodeCount = 3): Promise<readonly [Cluster, NodeId]> {
    const cluster = new Cluster(nodeCount);
    cluster.presence.start();
    cluster.sessions.sync();
    await cluster.run(1_000);
    expect(cluster.readyCount).toBe(nodeCount);
    return [cluster, cluster.ids.at(-1) ?? expect.unreachable()];
  }

  get readyCount(): number {
    return this.ids.filter((id) => this.presence.presence.get(id) === "ready").length;
  }

  async run(forMs: number, turnMs = IDLE_TURN_MS): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < forMs; elapsedMs += turnMs) await this.loop.turn(turnMs);
  }

  disconnect(id: NodeId): void {
    this.#links.get(id)?.agent.close("the connection broke");
  }

  kill(id: NodeId): void {
    this.deadIds.add(id);
    this.disconnect(id);
  }

  /** Returns the time from the node's last heartbeat until it counted as lost. */
  lostAfterMs(id: NodeId): number {
    return (this.lostAtMs.get(id) ?? Infinity) - (this.heardAtMs.get(id) ?? 0);
  }

  /** No node forwards connections, so each has only its direct one. */
  async #dial({ id, address }: Node, via: Node | undefined): Promise<ControlStream> {
    await this.loop.nextRead();
    if (via !== undefined || this.deadIds.has(id)) throw new Error("connection refused");
    await this.#policy.handshake(`${address.host}:${address.port}`, async () => {
      for (let turn = 0; turn < LOGIN_TURNS; turn++) await this.loop.nextRead();
      await this.loop.sleep(this.loginMs);
    });
    const link = createLink();
    this.#links.set(id, link);
    void this.#playAgent(id, link);
    return link.coordinator;
  }

  async #playAgent(nodeId: NodeId, { agent }: Link): Promise<void> {
    const opened = new Promise((resolve) => agent.onFrame(resolve));
    await this.loop.nextRead();
    agent.send({ type: "challenge", protocol: HANDSHAKE_VERSION, nodeId, nonce: "n", agentVersion: "1" });
    await opened;
    await this.loop.nextRead();
    agent.send(WELCOME);
    for (let seq = 1; agent.closed === undefined; seq++) {
      agent.send({ type: "heartbeat", seq });
      const dueAtMs = this.loop.bootMs() + HEARTBEAT_INTERVAL_MS;
      while (this.loop.bootMs() < dueAtMs) await this.loop.nextRead();
    }
  }
}

describe("a node that is alive", () => {
  // A turn of 260 ms delays the check of the leases by only 10 ms.
  test.each([260, 700, 1_900])(
    "reconnects without being lost while each turn of the event loop takes %i ms",
    async (turnMs) => {
      const [cluster, id] = await Cluster.start();
      cluster.loginMs = 3_000;
      cluster.disconnect(id);
      await cluster.run(50_000, turnMs);
      expect(cluster.sessions.isOpen(id)).toBe(true);
      expect([...cluster.lostAtMs]).toEqual([]);
    },
  );

  test("is not lost while its login waits behind those of other nodes", async () => {
    const [cluster] = await Cluster.start(80);
    cluster.loginMs = 4_000;
    for (const id of cluster.ids) cluster.disconnect(id);
    await cluster.run(25_000);
    expect([...cluster.lostAtMs]).toEqual([]);
    expect(cluster.readyCount).toBe(80);
  });

  test("is not lost while the coordinator takes longer than a lease for its own step of the handshake", async () => {
    const [cluster, id] = await Cluster.start();
    cluster.signMs = 8_000;
    cluster.disconnect(id);
    await cluster.run(10_000);
    expect([...cluster.lostAtMs]).toEqual([]);
    expect(cluster.readyCount).toBe(3);
  });

  test("is not lost because the coordinator's backoff ends after its lease", async () => {
    const [cluster, id] = await Cluster.start();
    cluster.reconnectMs = (attempt) => (attempt === 0 ? 0 : 15_000);
    cluster.kill(id);
    await cluster.run(4_000);
    cluster.deadIds.clear();
    await cluster.run(4_000);
    expect([...cluster.lostAtMs]).toEqual([]);
    expect(cluster.readyCount).toBe(3);
  });

  test("keeps its handshake if the timeout passes during one long step of the coordinator", async () => {
    const [cluster, id] = await Cluster.start();
    cluster.disconnect(id);
    while (!cluster.sessions.waitsForCoordinator(id)) await cluster.run(IDLE_TURN_MS);
    await cluster.run(IDLE_TURN_MS);
    await cluster.run(6_000, 6_000);
    await cluster.run(IDLE_TURN_MS);
    expect(cluster.sessions.isOpen(id)).toBe(true);
  });

  test("gets a full lease after any number of stalls in which the coordinator was cut off", async () => {
    const [cluster, id] = await Cluster.start();
    for (const each of cluster.ids) cluster.kill(each);
    await cluster.run(300_000, 2_500);
    cluster.deadIds.clear();
    cluster.deadIds.add(id);
    await cluster.run(LEASE_MS - IDLE_TURN_MS);
    expect([...cluster.lostAtMs]).toEqual([]);
  });
});

describe("a dead node", () => {
  test.each([IDLE_TURN_MS, 50])(
    "is lost at the first check after its lease while each turn takes %i ms",
    async (turnMs) => {
      const [cluster, id] = await Cluster.start();
      cluster.kill(id);
      await cluster.run(10_000, turnMs);
      expect(cluster.lostAfterMs(id)).toBeGreaterThanOrEqual(LEASE_MS);
      expect(cluster.lostAfterMs(id)).toBeLessThanOrEqual(LEASE_MS + 250);
    },
  );

  test.each([260, 1_500])("is lost at most a minute later while every turn takes %i ms", async (turnMs) => {
    const [cluster, id] = await Cluster.start();
    cluster.kill(id);
    await cluster.run(80_000, turnMs);
    expect([...cluster.lostAtMs.keys()]).toEqual([id]);
    expect(cluster.lostAfterMs(id)).toBeLessThanOrEqual(LEASE_MS + MAX_OWN_DELAY_MS + turnMs);
  });

  test.each([1_900, 2_500])(
    "is lost within four minutes while the coordinator only stalls, for %i ms each time",
    async (turnMs) => {
      const [cluster, id] = await Cluster.start();
      cluster.kill(id);
      await cluster.run(240_000, turnMs);
      expect([...cluster.lostAtMs.keys()]).toEqual([id]);
    },
  );

  test("has a time of silence that leaves out the coordinator's delay", async () => {
    const [cluster, id] = await Cluster.start();
    cluster.kill(id);
    await cluster.run(20_000, 500);
    expect(cluster.presence.presence.get(id)).toBe("silent");
    expect(cluster.presence.unresponsiveMs(id)).toBeLessThan(HEARTBEAT_INTERVAL_MS);
  });
});
