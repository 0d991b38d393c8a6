// Repeats the work of one scenario with ever new names, and prints as JSON which owners hold more objects for each
// repetition. test/sim/leaks.test.ts starts it as a process of its own, because collections.ts replaces Map and Set.

import { mkdtempSync, openSync, writeFileSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Backend } from "#api/backend/backend.ts";
import { handlersByCaller } from "#api/confined/handlers.ts";
import { LARGE_BODY_BYTES, LargeBodies } from "#api/server/large-bodies.ts";
import { createIssuerKey } from "#auth/keys.ts";
import { scopesOfToken } from "#auth/roles.ts";
import { createSigner, type SigningKey } from "#auth/signer.ts";
import { createVolumeReplicaClient } from "#coordinator/volumes/volume-replica-client.ts";
import { asId } from "#core/base/ids.ts";
import { createToken } from "#core/commands/access/tokens.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { createUploadLoader } from "#dashboard/upload-loader.ts";
import { AgentWorld, taskAssignmentOf } from "#test/agent/agent-world.ts";
import { createTestBackend } from "#test/fakes/backend.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { VolumeNode } from "#test/fakes/volume-node.ts";
import { ImagePruner, KEEP_UNUSED_MS } from "#workers/agent/images/image-pruner.ts";
import { readAccessLog } from "#workers/agent/network/ingress/access-log.ts";
import { measureHeap } from "./heap.ts";

const WARM_UP_STEPS = 2;
const STEPS = 6;

/** What a step can reach is measured. */
type Step = (name: string) => unknown;

class PlantedLeaks {
  readonly #numbersByNumber = new Map<number, number>();
  readonly #list: object[] = [];
  readonly #signal = new AbortController().signal;
  readonly #never = new Promise<void>(() => {});

  async add(): Promise<void> {
    this.#numbersByNumber.set(this.#list.push({}), 0);
    this.#signal.addEventListener("abort", () => this.#list.pop());
    await Promise.race([this.#never, Promise.resolve()]);
  }
}

const SCENARIOS = {
  planted: async (): Promise<Step> => {
    const [leaks, seenNames] = [new PlantedLeaks(), new Set<string>()];
    return (name) => (seenNames.add(name), leaks.add());
  },

  pulls: async (): Promise<Step> => {
    const { engine, disk, clock, core } = await new AgentWorld().start();
    let nowMs = 0;
    const pruner = new ImagePruner({
      engine,
      disk,
      core,
      clock: Object.assign(new FakeClock(), { nowMs: () => nowMs }),
      log: silentLog,
      diskSpace: () => ({ free: 50, total: 100 }),
      resolveImage: async () => ({ reason: "there is no registry" }),
    });
    return async (name) => {
      nowMs += 2 * KEEP_UNUSED_MS;
      core.engineView.images.set(`web:${name}`, { kind: "present", hasHealthCheck: false, pulledAtMs: clock.nowMs() });
      await pruner.prune();
      engine.calls.length = 0;
    };
  },

  inspections: async (): Promise<Step> => {
    const world = await new AgentWorld().start();
    let number = 0;
    return async (name) => {
      const volume = { name, driver: "local", driverOpts: {}, labels: {}, external: true, mustExist: true };
      await world.assign(taskAssignmentOf(++number + 10, { volumes: [volume] }));
      world.core.engineView.failedConfigs.set(name, { kind: "failed", reason: "the disk is full", atMs: 0 });
      await world.assign();
      await world.clock.advance(60_000);
      world.engine.calls.length = 0;
    };
  },

  volumeLocks: async (): Promise<Step> => {
    const { store } = new VolumeNode("n1", new FakeClock());
    return (name) => store.readHistory(name);
  },

  copyDigests: async (): Promise<Step> => {
    const operations = { call: async () => ({ folderIds: [], hasChanges: false, digest: "same" }) };
    const client = createVolumeReplicaClient({ operations } as never);
    const node = { name: "n1" } as Node;
    return async (name) => {
      await client.sync(node, node, { id: asId(name), name } as Volume, false);
      await client.discard(node, asId(name));
    };
  },

  tokenUses: async (): Promise<Step> => {
    const backend = await createTestBackend();
    return async (name) => {
      backend.model.nowMs += 365 * 86_400_000;
      backend.recordTokenUse((await backend.mutate(createToken({ name, role: "viewer" }))).result.id);
    };
  },

  largeBodies: async (): Promise<Step> => {
    const bodies = new LargeBodies(new FakeClock(), () => 0);
    return (name) => bodies.handle(confinedActor(name), new Uint8Array(LARGE_BODY_BYTES), async () => name);
  },

  logSearches: async (): Promise<Step> => {
    const backend = Object.assign(await createTestBackend(), { readLogs: async () => {} });
    const streams = { tokenErrorOf: () => new Error("the token has expired") };
    let confined: Backend | undefined;
    const handlersOf = handlersByCaller({ backend, streams } as never, (deps) => {
      confined = deps.backend;
      return {} as never;
    });
    return async (name) => {
      handlersOf(confinedActor(name));
      await confined?.readLogs(asId("n1"), { keys: [] }, () => {}, new AbortController().signal);
    };
  },

  uploads: async (): Promise<Step> => {
    const load = createUploadLoader();
    return (name) => load({ name, variables: "", files: [], compose: "services: { web: { image: web } }" }, name);
  },

  signingKeys: async (): Promise<Step> => {
    let keys: readonly SigningKey[] = [];
    const signer = createSigner(() => keys);
    return async () => {
      keys = [{ ...(await createIssuerKey()), createdAtMs: 0 }];
      await signer.sign({} as never);
    };
  },

  accessLog: async (): Promise<Step> => {
    const folder = mkdtempSync(join(tmpdir(), "davit-journal-"));
    const pipe = join(folder, "pipe");
    Bun.spawnSync(["mkfifo", pipe]);
    const script = `#!/bin/sh\ncase "$*" in *--follow*) exec cat ${pipe} ;; esac\n`;
    writeFileSync(join(folder, "journalctl"), script, { mode: 0o755 });
    process.env["PATH"] = `${folder}:${process.env["PATH"]}`;
    const journal = openSync(pipe, "r+");
    let arrival = Promise.withResolvers<() => void>();
    // The reader waits in each line until the next step, so that the step can reach it.
    const onLine = (): Promise<void> => new Promise((resolve) => arrival.resolve(resolve));
    void readAccessLog({ service: "web", tail: 0, follow: true }, onLine, new AbortController().signal);
    let resume: (() => void) | undefined;
    return async (name) => {
      arrival = Promise.withResolvers();
      resume?.();
      const entry = { MESSAGE: `client web "host" "GET /${name}" 200 1 1 1 server`, __REALTIME_TIMESTAMP: "0" };
      writeSync(journal, `${JSON.stringify(entry)}\n`);
      resume = await arrival.promise;
    };
  },
};

export type ScenarioName = keyof typeof SCENARIOS;

function confinedActor(name: string): Parameters<LargeBodies["handle"]>[0] {
  const token = { id: asId<"token">(name), index: 1, name, stack: name, createdAtMs: 0, expiresAtMs: 1 };
  return { id: token.id, name, scopes: scopesOfToken({ ...token, role: "deployer", confined: true }) };
}

/** The results are returned, not kept in a variable of this module, where they would be measured too. */
async function measureRounds(step: Step): Promise<readonly ReturnType<typeof measureHeap>[]> {
  const results: ReturnType<typeof measureHeap>[] = [];
  for (const count of [WARM_UP_STEPS, STEPS, STEPS]) {
    for (let at = 0; at < count; at++) await step(`name-${results.length}-${at}`);
    results.push(measureHeap(step));
  }
  return results;
}

const holdings = await measureRounds(await SCENARIOS[process.argv[2] as ScenarioName]());
const objectsOf = (owner: string, round: number): number => holdings[round]?.get(owner)?.objects ?? 0;
const growing = [...(holdings.at(-1)?.keys() ?? [])].filter((owner) =>
  [1, 2].every((round) => objectsOf(owner, round) - objectsOf(owner, round - 1) >= STEPS),
);
console.log(JSON.stringify(growing.sort()));
process.exit(0);
