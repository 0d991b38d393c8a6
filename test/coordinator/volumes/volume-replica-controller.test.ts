// Tests volume replicas. A replica is always consistent, despite failures and coordinator restarts. Services start from
// it only when the node with the data is lost.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { VolumeReplicaClient } from "#coordinator/volumes/clients/replica-calls.ts";
import { VolumeReplicaController } from "#coordinator/volumes/volume-replica-controller.ts";
import { DavitError, DiskFullError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { promoteVolumeReplica, shouldAutoPromote } from "#core/commands/volumes/promote-volume-replica.ts";
import { beginCutover, completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import { removeStaleData } from "#core/commands/volumes/volumes.ts";
import type { UserToken } from "#core/model/records.ts";
import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import type { VolumeReplica } from "#core/model/volumes/volume-replica.ts";
import type { State, World } from "#core/model/world.ts";
import { Shop } from "#test/core/commands/shop-with-data.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { agreeableStore } from "#test/fakes/volume-store-client.ts";

/**
 * The outcome of the next call to a node: it succeeds, it fails, or the coordinator dies before it receives the result.
 */
type CallOutcome = "works" | "fails" | "dies";

/** Fake hosts of a cluster. A version number represents each state of the data. */
class Hosts {
  version = 1;
  /** Whether the service writes continuously. */
  isBusy = true;
  isPaused = false;
  staged: { version: number; isMixed: boolean } | undefined;
  copy: number | undefined;
  fullNodeIds: readonly string[] = [];
  /** If set, the node refuses activations, and this counts them. */
  refusals: number | undefined;
  /** Runs when a sync has copied its data. It may throw to fail the sync. */
  afterCopy: () => void = () => undefined;
  readonly #call: (what: string) => Promise<void>;

  constructor(call: (what: string) => Promise<void>) {
    this.#call = call;
  }

  async activate(): Promise<void> {
    if (this.refusals !== undefined) throw new Error(`refusal ${++this.refusals}`);
    if (this.staged !== undefined) {
      expect(this.staged.isMixed, "only a copy of one moment takes the earlier one's place").toBe(false);
      this.copy = this.staged.version;
      this.staged = undefined;
    }
    await this.#call("place");
  }

  port(): VolumeReplicaClient {
    return {
      sync: async (_from, to) => {
        if (this.fullNodeIds.includes(to.id)) throw new DavitError("conflict", "no space", { kind: "no_space" });
        const before = this.version;
        const hasChanged = (this.staged?.version ?? this.copy) !== before || this.staged?.isMixed === true;
        // Data that changes while it is read gives an inconsistent mix of versions.
        if (this.isBusy && !this.isPaused) this.version++;
        if (hasChanged) this.staged = { version: before, isMixed: this.version !== before };
        this.afterCopy();
        await this.#call("follow");
        return hasChanged;
      },
      pause: async () => {
        this.isPaused = true;
        await this.#call("pause");
      },
      resume: async () => {
        this.isPaused = false;
        await this.#call("resume");
      },
      verify: () => this.#call("verify"),
      discard: async () => void (this.staged = undefined),
    };
  }
}

class Scenario {
  readonly shop = new Shop();
  readonly clock = new FakeClock(1_000_000, this.shop.world.nowMs);
  readonly hosts = new Hosts((what) => this.#simulateCall(what));
  readonly context = controllerContext(this.clock, this.shop.world);
  readonly #fates: CallOutcome[];
  #part: VolumeReplicaController;

  constructor(fates: readonly CallOutcome[] = [], copy: NonNullable<VolumeSpec["copy"]> = {}) {
    this.#fates = [...fates];
    const { volume } = this.shop.world.state;
    for (const one of volume.values()) volume.set(one.id, { ...one, copy });
    this.#part = this.#start();
  }

  worldOf = (state: State): World => ({ ...this.shop.world.world(), state });

  async #simulateCall(_what: string): Promise<void> {
    const fate = this.#fates.shift() ?? "works";
    if (fate === "fails") throw new Error("no answer");
    if (fate === "works") return;
    this.#part.stop();
    // The host unpauses the containers.
    this.hosts.isPaused = false;
    this.#part = this.#start();
    await new Promise(() => undefined);
  }

  #start(): VolumeReplicaController {
    const store = agreeableStore(() => this.hosts.activate().then(() => ({})));
    const part = new VolumeReplicaController(this.context, { client: this.hosts.port(), store });
    part.start();
    return part;
  }

  async wait(ms: number): Promise<void> {
    const { world } = this.shop;
    await this.clock.advance(ms);
    world.nowMs = Math.max(world.nowMs, this.clock.nowMs());
    this.shop.settle();
    this.clock.stepWall(world.nowMs - this.clock.nowMs());
  }

  get record(): VolumeReplica | undefined {
    return [...this.shop.world.state.volumeReplica.values()][0];
  }

  stop(): void {
    this.#part.stop();
  }
}

test("a volume replica is completed despite failures and restarts, is consistent, and stays up to date", async () => {
  const fates = fc.array(fc.constantFrom<CallOutcome>("works", "works", "fails", "dies"), { maxLength: 14 });
  await fc.assert(
    fc.property(fates, fc.boolean(), async (given, isBusy) => {
      const story = new Scenario(given);
      story.hosts.isBusy = isBusy;
      for (let turn = 0; turn < 45; turn++) await story.wait(60_000);
      const { record, hosts, shop } = story;
      expect(record).toMatchObject({ nodeId: shop.other });
      expect(record?.lastError).toBeUndefined();
      expect(shop.world.nowMs - (record?.snapshotAtMs ?? 0)).toBeLessThan(420_000);
      expect([hosts.copy === hosts.version || isBusy, hosts.isPaused, shop.place]).toEqual([
        true,
        false,
        shop.dataNode,
      ]);
      story.stop();
    }),
    { seed: 11, numRuns: 20 },
  );
});

test("after three failures a replica sync is given up with an event, its partial data is deleted, and a new one starts later", async () => {
  const story = new Scenario(["fails", "fails", "fails"]);
  for (let turn = 0; turn < 6; turn++) await story.wait(10_000);
  expect([story.hosts.staged, story.record?.snapshotAtMs]).toEqual([undefined, undefined]);
  expect(story.context.events.at(-1)?.message).toContain("its partial data is deleted: no answer");
  await story.wait(300_000);
  await story.wait(10_000);
  expect([story.record?.snapshotAtMs, story.record?.lastError]).toEqual([expect.any(Number), undefined]);
  story.stop();
});

test("davit gives up activating a volume replica after three failed attempts, unless the source node is lost", async () => {
  const story = new Scenario();
  const { hosts, shop } = story;
  await story.wait(10_000);
  const { snapshotAtMs } = story.record ?? {};
  hosts.refusals = 0;
  for (let turn = 0; turn < 50 && story.record?.gaveUpAtMs === undefined; turn++) await story.wait(10_000);
  await story.wait(60_000);
  expect([hosts.refusals, story.record?.snapshotAtMs, story.record?.stagedAtMs]).toEqual([3, snapshotAtMs, undefined]);
  expect(story.context.events.at(-1)?.message).toContain("is not retried until the next sync: refusal 3");
  for (let turn = 0; turn < 200 && story.record?.stagedAtMs === undefined; turn++) await story.wait(2_000);
  shop.world.lose(shop.dataNode);
  for (let turn = 0; turn < 6; turn++) await story.wait(10_000);
  hosts.refusals = undefined;
  await story.wait(70_000);
  expect([hosts.staged, story.record?.lastError]).toEqual([undefined, undefined]);
  story.stop();
});

test("a new volume replica goes to a node with free space, even one that was full at first, and a complete replica stays where it is", async () => {
  const story = new Scenario();
  const { shop, hosts } = story;
  const third = shop.join("n3");
  const waitMinutes = async (count: number): Promise<void> => {
    for (let turn = 0; turn < count * 2; turn++) await story.wait(30_000);
  };
  hosts.fullNodeIds = [shop.other, third];
  await waitMinutes(1);
  const lastTried = story.record?.nodeId ?? "";
  expect([story.record?.lastError, story.record?.snapshotAtMs]).toEqual(["no space", undefined]);
  hosts.fullNodeIds = [lastTried];
  await waitMinutes(6);
  const { nodeId = "", snapshotAtMs } = story.record ?? {};
  expect([nodeId === lastTried, snapshotAtMs]).toEqual([false, expect.any(Number)]);
  hosts.fullNodeIds = [nodeId];
  await waitMinutes(6);
  expect(story.record).toMatchObject({ nodeId, lastError: "no space", snapshotAtMs: expect.any(Number) });
  story.stop();
});

test("a second copy leaves a node that a new constraint excludes, and is reported as unusable until another node can have it", async () => {
  const story = new Scenario();
  const { shop } = story;
  await story.wait(30_000);
  const constraints = [{ attribute: "node.hostname", operator: "!=", value: shop.other }] as const;
  const db = serviceOf("shop", "db", { replicas: 1, volume: "data" });
  const template = { ...db.template, placement: { ...db.template.placement, constraints } };
  const volumes = [{ ...volumeOf("shop", "data"), copy: {} }];
  shop.run(deployStack({ ...stackOf("shop", [{ ...db, template }]), volumes }));
  await story.wait(30_000);
  expect([story.record?.nodeId, shop.pin?.noReplicaReason]).toEqual([
    shop.other,
    expect.stringContaining("has node.hostname="),
  ]);
  const third = shop.join("n3");
  await story.wait(30_000);
  expect([story.record?.nodeId, shop.pin?.noReplicaReason]).toEqual([third, undefined]);
  story.stop();
});

test("when a volume moves to the node that has its replica, the replica moves to the volume's old node", async () => {
  const story = new Scenario();
  const { shop } = story;
  await story.wait(30_000);
  shop.run(moveVolume({ ref: "data", worldOf: story.worldOf }));
  const [transfer] = shop.world.state.volumeTransfer.values();
  if (transfer === undefined) expect.fail("nothing moves");
  shop.run(beginCutover(transfer.id, story.worldOf, shop.world.nowMs));
  await story.wait(10_000);
  const [event] = completeTransfer(transfer.id)(shop.world.state).events;
  expect(event?.message).toContain(
    `${shop.dataNode} gets the second copy, and keeps its old data in a volume of its own`,
  );
  shop.run(completeTransfer(transfer.id));
  expect(story.record).toMatchObject({ nodeId: shop.dataNode });
  expect(story.record?.snapshotAtMs).toBe(transfer.startedAtMs);
  await story.wait(60_000);
  expect([shop.place, story.record?.snapshotAtMs]).toEqual([shop.other, expect.any(Number)]);
  story.stop();
});

test("a volume replica created by davit 0.2.0 is synced immediately, because it may lack empty volumes", async () => {
  const story = new Scenario();
  await story.wait(30_000);
  const { syncsEmptyVolumes: _flag, ...released } = story.record ?? expect.fail("there is no replica");
  await story.wait(10_000);
  expect(story.record?.syncEndedAtMs).toBe(released.syncEndedAtMs);
  story.shop.world.state.volumeReplica.set(released.id, released);
  await story.wait(10_000);
  expect(story.record?.syncEndedAtMs).toBeGreaterThan(released.syncEndedAtMs ?? Infinity);
  story.stop();
});

test("creating, promoting and removing a volume replica are each retried after the coordinator's disk was full", async () => {
  const story = new Scenario([], { promoteMs: 600_000 });
  const { shop, context } = story;
  async function withFullDisk(forMs: number, isUnchanged: () => boolean): Promise<void> {
    context.disk.error = new DiskFullError("the disk is full");
    for (let turn = 0; turn < 4; turn++) await story.wait(forMs / 4);
    expect(isUnchanged()).toBe(true);
    context.disk.error = undefined;
    for (let turn = 0; turn < 2; turn++) await story.wait(70_000);
  }
  await withFullDisk(40_000, () => story.record === undefined);
  expect(story.record?.snapshotAtMs).toBeTypeOf("number");
  const { volume } = shop.world.state;
  const volumes = [...volume.values()];
  for (const { copy: _copy, ...withoutCopy } of volumes) volume.set(withoutCopy.id, withoutCopy);
  await withFullDisk(40_000, () => story.record !== undefined);
  expect(story.record).toBeUndefined();
  shop.run(removeStaleData("data"));
  shop.world.state.volumeDeletion.clear();
  for (const withCopy of volumes) volume.set(withCopy.id, withCopy);
  await story.wait(30_000);
  shop.world.lose(shop.dataNode);
  await withFullDisk(600_000, () => shop.place !== shop.other);
  expect(shop.place).toBe(shop.other);
  story.stop();
});

describe("loss of the node with a volume's data", () => {
  test("when the node with a service's data is lost, the service waits until the volume replica is promoted, and the old data is kept", async () => {
    const story = new Scenario();
    const { shop } = story;
    await story.wait(30_000);
    const promote = promoteVolumeReplica("data", story.worldOf);
    expect(() => shop.run(promote)).toThrow(`${shop.dataNode} answers, and has newer data`);
    shop.world.lose(shop.dataNode);
    await story.wait(900_000);
    expect([...shop.world.state.task.values()].map(({ waitReason }) => waitReason)).toContain(
      `volume data: its data is on ${shop.dataNode}, which is down`,
    );
    shop.run(promote);
    await story.wait(10_000);
    expect([shop.place, shop.pin]).toMatchObject([
      shop.other,
      { nodeIds: [shop.other], staleNodeIds: [shop.dataNode] },
    ]);
    shop.world.reconnect(shop.dataNode);
    await story.wait(600_000);
    // There is no third node, and a replica never overwrites stale data that the user has not removed.
    expect([shop.place, story.record]).toEqual([shop.other, undefined]);
    shop.run(removeStaleData("data"));
    shop.world.state.volumeDeletion.clear();
    await story.wait(60_000);
    expect(story.record).toMatchObject({ nodeId: shop.dataNode });
    story.stop();
  });

  test.each([
    [600_000, true],
    [1_000, false],
  ])(
    "after a node loss, a volume replica is promoted automatically only if it is within its maximum lag (maximum: %i ms, promoted: %s)",
    async (promoteMs, isUsed) => {
      const story = new Scenario([], { promoteMs });
      const { shop } = story;
      await story.wait(30_000);
      await story.wait(120_000);
      shop.world.lose(shop.dataNode);
      await story.wait(200_000);
      expect(shop.place).not.toBe(shop.other);
      await story.wait(200_000);
      await story.wait(10_000);
      expect(shop.place === shop.other).toBe(isUsed);
      story.stop();
    },
  );
});

test("`auto_promote` in a stack that has a stack-confined token does not promote the second copy of another stack's volume", async () => {
  const story = new Scenario([], { promoteMs: 3_600_000 });
  await story.wait(30_000);
  story.stop();
  const { world, dataNode } = story.shop;
  world.lose(dataNode);
  const { state } = world;
  const [data = expect.fail("no volume")] = state.volume.values();
  const replica = story.record ?? expect.fail("no replica");
  const { copy: _copy, ...theirs } = { ...data, id: asId<"volume">("theirs"), name: "bank_data", stack: "bank" };
  state.volume.set(data.id, { ...data, stack: "shop" }).set(theirs.id, theirs);
  const isPromoted = (volumeIds: VolumeReplica["volumeIds"]): boolean =>
    shouldAutoPromote(
      { ...story.worldOf(state), unresponsiveMs: () => 600_000 },
      { ...replica, volumeIds },
      world.nowMs,
    );
  expect(isPromoted([data.id, theirs.id])).toBe(true);
  const token = { id: asId("ci"), name: "ci", role: "deployer", stack: "shop", confined: true } as UserToken;
  state.userToken.set(token.id, token);
  expect([isPromoted([data.id, theirs.id]), isPromoted([data.id])]).toEqual([false, true]);
});

test("when a volume replica is promoted, the temporary data of an interrupted sync is deleted", async () => {
  const story = new Scenario();
  const { shop, hosts } = story;
  await story.wait(10_000);
  shop.world.lose(shop.dataNode);
  hosts.staged = { version: 9, isMixed: true };
  shop.run(promoteVolumeReplica("data", story.worldOf));
  await story.wait(10_000);
  expect(hosts.staged).toBeUndefined();
  story.stop();
});

test("the partial data of a volume replica's first sync is kept if the source node is lost during the last attempt", async () => {
  const story = new Scenario();
  const { hosts, shop } = story;
  let attempts = 0;
  hosts.afterCopy = () => {
    if (++attempts === 3) shop.world.lose(shop.dataNode);
    throw new Error("no answer");
  };
  for (let turn = 0; turn < 6; turn++) await story.wait(10_000);
  expect([attempts, hosts.staged?.version, story.record?.gaveUpAtMs]).toEqual([3, 3, undefined]);
  story.stop();
});
