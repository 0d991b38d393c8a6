// Restores a cluster of ten nodes from an outdated backup. Uses the real coordinator and database, and real in-memory
// agents whose state is newer than the backup.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { encrypt, decrypt } from "#auth/encryption.ts";
import { createVerifier } from "#auth/verifier.ts";
import { unpackBackup } from "#cli/commands/cluster/backup-file.ts";
import type { CommitQueue } from "#coordinator/base/commit-queue.ts";
import { assembleCoordinator, initializeState } from "#coordinator/control/assemble.ts";
import { ControllerRunner } from "#coordinator/controllers/runner.ts";
import { signerFactory } from "#coordinator/keys/start-up.ts";
import { createRestorer } from "#coordinator/restore/restorer.ts";
import { asId } from "#core/base/ids.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { Change, Node } from "#core/model/records.ts";
import type { AgentDialer } from "#ports/node-session.ts";
import type { DatabaseSnapshot } from "#store/messages.ts";
import { openStore, replaceStoreData } from "#store/open.ts";
import { packBackup } from "#store/pack-backup.ts";
import { createNextRunCalculator } from "#system/calendar.ts";
import { createHasher } from "#system/hasher.ts";
import { createSystemRandom } from "#system/random.ts";
import { type AgentWorld, CLUSTER_ID, IMAGE } from "#test/agent/agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "#test/agent/coordinator-side.ts";
import { createLink } from "#test/agent/link.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";

const NODES = 10;
const SECRET = new Uint8Array(32).fill(5);
/** Event loop turns per clock step. Signatures are computed on other threads, which need this time. */
const TURNS = 30;

class Cluster {
  readonly clock = new FakeClock();
  readonly #worlds = new Map<string, AgentWorld>();
  readonly #keys: Keys;

  constructor(keys: Keys) {
    this.#keys = keys;
  }

  async start(): Promise<readonly Change[]> {
    const like = new CoordinatorSide(this.#keys, [], this.clock).node;
    const nodes = Array.from({ length: NODES }, (_, at): Node => {
      const id = asId<"node">(`node${at}`.padEnd(25, "0"));
      return { ...like, id, name: `n${at + 1}`, subnet: `10.210.${at + 1}.0/24` };
    });
    for (const { id } of nodes) {
      const world = agentWith(this.#keys, this.clock);
      world.nodeId = id;
      this.#worlds.set(id, await world.start());
    }
    return nodes.map((record) => ({ op: "put", kind: "node", record }));
  }

  readonly dialer: AgentDialer<Node> = {
    openControlStream: async ({ id }) => {
      const link = createLink();
      this.#worlds.get(id)?.core.accept(link.agent);
      return link.coordinator;
    },
  };

  /** Returns the IDs of the running containers and the number of containers ever created. */
  containers(): { readonly running: readonly string[]; readonly createCalls: number } {
    const worlds = [...this.#worlds.values()];
    return {
      running: worlds.flatMap(({ engine, nodeId }) => engine.running.map(({ id }) => `${nodeId} ${id}`)),
      createCalls: worlds.reduce((sum, { createCalls }) => sum + createCalls, 0),
    };
  }

  /** Advances the clock until the condition holds, and returns the simulated time in milliseconds. */
  async until(what: string, holds: () => boolean): Promise<number> {
    const startedMs = this.clock.bootMs();
    while (!holds()) {
      if (this.clock.bootMs() - startedMs > 120_000) throw new Error(`waited in vain until ${what}`);
      await this.clock.advance(20);
      for (let turn = 0; turn < TURNS; turn++) await new Promise((resolve) => setImmediate(resolve));
    }
    return this.clock.bootMs() - startedMs;
  }
}

type RunningCoordinator = {
  readonly queue: CommitQueue;
  readonly copy: () => Promise<DatabaseSnapshot>;
  readonly isReady: () => boolean;
  readonly stop: () => Promise<void>;
};

async function startCoordinator(
  dataDir: string,
  { clock, dialer }: Cluster,
  first: readonly Change[] = [],
): Promise<RunningCoordinator> {
  const { store, snapshot } = await openStore({ dataDir, clock });
  const loaded = await store.load();
  const onFatalError = (error: Error): never => {
    throw error;
  };
  const ports = {
    clock,
    random: createSystemRandom(),
    hasher: createHasher(),
    nextRunTime: createNextRunCalculator(),
    onFatalError,
  };
  const begun = await initializeState({ ...ports, store, loaded, initialRecords: async () => first });
  const opened = (encrypted: string): string => decrypt(SECRET, encrypted);
  const { coordinator, controllers } = assembleCoordinator({
    ...ports,
    ...begun,
    log: silentLog,
    dialer,
    signerOf: signerFactory(opened),
    verifierOf: (jwk) => createVerifier(() => [jwk]),
    newIssuerKey: () => Promise.reject(new Error("no new key is due")),
    decrypt: opened,
    onNodeRemoved: () => undefined,
  });
  const runner = new ControllerRunner(controllers, silentLog);
  runner.start();
  const { queue } = begun;
  return {
    queue,
    copy: snapshot,
    isReady: () => [...queue.state.node.keys()].every((id) => coordinator.isReady(asId(id))),
    stop: async () => {
      runner.stop("it is stopped");
      await queue.close("it is stopped");
      await store.close();
    },
  };
}

async function scale({ queue }: RunningCoordinator, { clock }: Cluster, replicas: number): Promise<void> {
  const stack = stackOf("shop", [serviceOf("shop", "web", { image: IMAGE, replicas })]);
  await queue.commit((state) => deployStack(stack)(state, commandContext(clock.nowMs())));
}

test("ten nodes accept a coordinator restored from an old backup, no container restarts, and new tasks are scheduled", async () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-ten-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const keys = await createKeys();
  const cluster = new Cluster(keys);
  const { kid, publicJwk, privateJwk } = keys.issuer;
  const nowMs = cluster.clock.nowMs();
  const lost = await startCoordinator(join(folder, "lost"), cluster, [
    {
      op: "put",
      kind: "cluster",
      record: { id: asId(CLUSTER_ID), name: "default", createdAtMs: 0, addressPool: "10.210.0.0/16" },
    },
    {
      op: "put",
      kind: "issuerKey",
      record: { id: kid, publicJwk, encryptedPrivateJwk: encrypt(SECRET, privateJwk), createdAtMs: nowMs },
    },
    ...(await cluster.start()),
  ]);
  const untilRunning = (count: number): Promise<number> =>
    cluster.until(`${count} containers run`, () => cluster.containers().running.length === count);
  await cluster.until("all are ready", lost.isReady);
  await scale(lost, cluster, 20);
  await untilRunning(20);
  const { bytes, revision } = await lost.copy();
  const about = { davitVersion: "1", createdAt: "2026-01-31T00:00:00Z", clusterId: CLUSTER_ID, epoch: 1, revision };
  const packed = await packBackup(about, { "davit.db": bytes, "secret.key": SECRET });
  await scale(lost, cluster, 30);
  await untilRunning(30);
  await lost.stop();
  writeFileSync(join(folder, "lost", "secret.key"), SECRET);
  const again = await startCoordinator(join(folder, "lost"), cluster);
  await cluster.until("all are ready", again.isReady);
  await again.stop();
  const before = cluster.containers();

  const dataDir = join(folder, "new");
  const startedMs = performance.now();
  const cpu = process.cpuUsage();
  const restorer = createRestorer({
    clock: { ...clockOf(cluster), after: () => ({ cancel: () => undefined }) },
    random: createSystemRandom(),
    nextRunTime: createNextRunCalculator(),
    hasher: createHasher(),
    files: { open: (path) => openStore({ dataDir: path, clock: cluster.clock }), replace: replaceStoreData },
    openNodeConnections: () => ({
      dialer: cluster.dialer,
      close: () => undefined,
    }),
  });
  const prepared = await restorer.prepare({ dataDir, backup: await unpackBackup([packed.bytes]), force: false });
  expect(prepared.preview.nodes.map(({ taskCount }) => taskCount)).toEqual(Array.from({ length: NODES }, () => 3));
  await prepared.finish();
  const restored = await startCoordinator(dataDir, cluster);
  await scale(restored, cluster, 31);
  const tookMs = await untilRunning(31);
  if (process.env["TEN_NODES"] !== undefined) {
    const { user, system } = process.cpuUsage(cpu);
    const wall = Math.round(performance.now() - startedMs);
    process.stdout.write(
      `simulated ${tookMs} ms, processor ${Math.round((user + system) / 1_000)} ms, wall ${wall} ms\n`,
    );
  }
  await cluster.until("all are ready", restored.isReady);
  const after = cluster.containers();
  expect(before.running.filter((id) => !after.running.includes(id))).toEqual([]);
  expect(after.createCalls - before.createCalls).toBe(1);
  await restored.stop();
});

function clockOf({ clock }: Cluster): Pick<FakeClock, "nowMs" | "bootMs" | "bootId" | "sleep"> {
  return {
    nowMs: () => clock.nowMs(),
    bootMs: () => clock.bootMs(),
    bootId: () => clock.bootId(),
    sleep: (delayMs) => clock.advance(delayMs),
  };
}
