// A separate process that commits to a store and prints one line on stdout for each acknowledged commit. It is not a
// test: durability.test.ts starts and kills it. Usage: bun durability-writer.ts DIR [COUNT]

import { writeSync } from "node:fs";
import type { Change } from "#core/model/records.ts";
import { openStore } from "#store/open.ts";

/** The two records that every commit writes together. Their indexes must never differ. */
export const PAIR = ["left", "right"] as const;

const [dataDir = "", count = "1000000"] = process.argv.slice(2);

function pair(index: number): Change[] {
  return PAIR.map((id) => ({
    op: "put",
    kind: "registryLogin",
    record: { id, index, username: "x".repeat(200), sealedPassword: "" },
  }));
}

async function main(): Promise<void> {
  const { store } = await openStore({ dataDir, clock: { nowMs: () => 1 } });
  const { state, epochHistory } = await store.load();
  const [left = 0, right = 0] = PAIR.map((id) => state.registryLogin.get(id)?.index);
  writeSync(1, `loaded ${left} ${right}\n`);
  const epoch = (epochHistory.at(-1)?.epoch ?? 0) + 1;
  await store.beginEpoch({ epoch, nonce: String(process.pid) });
  for (let index = left + 1; index <= left + Number(count); index++) {
    const event = { type: "a.b", subject: { kind: "service", id: "s", name: "s" }, message: String(index) };
    await store.commit({ epoch, atMs: 1, changes: pair(index), preconditions: [], events: [event], audit: [] });
    writeSync(1, `ack ${index}\n`);
  }
  await store.close();
}

if (import.meta.main) await main();
