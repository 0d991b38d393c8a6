// Tests how several nodes hold a stack's data at one moment, and what remains of that if one of them cannot.

import { expect, test } from "vitest";
import type { MomentSession } from "#coordinator/cluster-backups/client.ts";
import { holdOnNodes } from "#coordinator/cluster-backups/stack-moment.ts";
import { type HoldMoment, SharedMoments } from "#coordinator/volumes/clients/shared-moments.ts";
import type { Node } from "#core/model/records.ts";
import type { MomentOutcome, MomentStep } from "#core/protocol/moment-calls.ts";

type Message = MomentStep | MomentOutcome | Error;

const HELD = { kind: "held", id: "shared", startedAtMs: 5 } as const;
const PAUSING: readonly Message[] = [{ kind: "ready" }, { kind: "paused" }, { ...HELD, pauseMs: 30 }];

/** Each node sends its messages in order, and the nodes after the first take longer. */
function nodesThatSend(messagesByNode: Readonly<Record<string, readonly Message[]>>) {
  const log: string[] = [];
  const names = Object.keys(messagesByNode);
  const openMoment = ({ name }: Node): MomentSession => {
    const messages = [...(messagesByNode[name] ?? [])];
    return {
      next: async () => {
        for (let turn = 0; turn <= 20 * names.indexOf(name); turn++) await Promise.resolve();
        const message = messages.shift() ?? expect.fail(`${name} has nothing more to say`);
        if (message instanceof Error) throw message;
        log.push(`${name} ${message.kind}`);
        return message;
      },
      proceed: () => void log.push(`${name} proceeds`),
      close: async () => void log.push(`${name} closed`),
    };
  };
  const places = new Map(names.map((name) => [name, { holder: { name } as Node, source: "data" }]));
  const hold = holdOnNodes({ openMoment }, places, { newId: () => "shared", signal: new AbortController().signal });
  const read = (): Promise<MomentOutcome> =>
    hold({ volumes: names }, async (outcome) => {
      log.push("read");
      return outcome;
    });
  return { log, read };
}

test("no node pauses before all are ready, none resumes before all have paused, and all hold until the end", async () => {
  const slower = { ...HELD, startedAtMs: 2, pauseMs: 70, hasCopies: true } as const;
  const { log, read } = nodesThatSend({ a: PAUSING, b: PAUSING.with(2, slower) });
  expect(await read()).toEqual(slower);
  const steps = ["ready", "proceeds", "paused", "proceeds", "held"].flatMap((step) => [`a ${step}`, `b ${step}`]);
  expect(log).toEqual([...steps, "read", "a closed", "b closed"]);
});

test("a node whose files do not change takes no step, and does not keep the others from theirs", async () => {
  const { log, read } = nodesThatSend({ a: [HELD], b: PAUSING });
  expect(await read()).toMatchObject({ kind: "held", pauseMs: 30 });
  expect(log).not.toContain("a proceeds");
});

test("no node pauses if another one cannot hold the moment", async () => {
  const failure = { reason: "it is too large", startedAtMs: 5 };
  const { log, read } = nodesThatSend({
    a: PAUSING,
    b: [{ ...failure, kind: "changed" }],
    c: [{ ...failure, kind: "impossible" }],
  });
  expect(await read()).toMatchObject({ kind: "impossible" });
  expect(log).not.toContain("a proceeds");
});

test("a paused node is released when the connection to another one breaks", async () => {
  const { log, read } = nodesThatSend({ a: PAUSING, b: PAUSING.with(1, new Error("connection lost")) });
  await expect(read()).rejects.toThrow("connection lost");
  expect(log.slice(-3)).toEqual(["a paused", "a closed", "b closed"]);
});

test("if a stack gets no moment, each group still shares one, and only a group without one is split", async () => {
  const hold: HoldMoment = ({ volumes }, use) =>
    use(volumes.includes("huge") ? { kind: "impossible", reason: "too large", startedAtMs: 0 } : HELD);
  const moments = new SharedMoments();
  const results = await Promise.all(
    Object.entries({ db: "first", wal: "first", huge: "second", index: "second" }).map(([volume, group]) =>
      moments.during("shop", async (read) => {
        await Promise.resolve();
        return await read({ volume, group, hold, read: async () => undefined });
      }),
    ),
  );
  expect(results.map(({ volumes, liveReason }) => liveReason ?? volumes)).toEqual([
    ["db", "wal"],
    ["db", "wal"],
    "too large",
    ["index"],
  ]);
  expect(results[0]?.apartFrom).toEqual(["huge", "index"]);
  expect(results[3]?.apartFrom?.toSorted()).toEqual(["db", "huge", "wal"]);
});
