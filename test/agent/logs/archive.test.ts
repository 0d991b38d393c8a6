// Tests the node's archive of logs with real files and the real helper process: what is saved, what is deleted, and how
// searches deal with damaged files and slow patterns.

import { createHash } from "node:crypto";
import { readdirSync, statSync, truncateSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { logKey, type ReadLogsRequest } from "#core/protocol/log-calls.ts";
import { until } from "#test/api/serving.ts";
import { NodeLogs, type TimedText } from "#test/fakes/node-logs.ts";
import { firstRun } from "#workers/agent/plan/base/transitions.ts";

const DAY_MS = 86_400_000;
const logOf = (service: string, attempt = 1) => ({
  service,
  serviceId: "s",
  taskId: service,
  slot: 1,
  version: 1,
  attempt,
});
/** Lines that compress badly: each needs about 35 bytes. */
const noise = (count: number): TimedText[] =>
  Array.from({ length: count }, (_, index) => [1_000 + index, createHash("sha256").update(`${index}`).digest("hex")]);

async function keysOf(node: NodeLogs): Promise<string[]> {
  return (await node.list({})).logs.map(logKey).toSorted();
}

async function search(node: NodeLogs, request: Partial<ReadLogsRequest> = {}): Promise<string[]> {
  const texts: string[] = [];
  await node.read({ keys: await keysOf(node), ...request }, (one) =>
    texts.push("text" in one ? one.text : one.warning),
  );
  return texts;
}

test("a long log is saved completely", async () => {
  const node = new NodeLogs();
  await node.remove(node.add(logOf("web"), noise(9_000)));
  expect(await search(node)).toEqual(noise(9_000).map(([, text]) => text));
  expect(readdirSync(node.directory)).toHaveLength(1);
});

test("when a log exceeds the node's space for logs, the agent keeps the last lines and adds a notice", async () => {
  const node = new NodeLogs();
  await node.configure({ maxAgeMs: DAY_MS, maxBytes: 100_000 });
  await expect(node.remove(node.add(logOf("web"), noise(9_000)))).rejects.toThrow("only its last lines were saved");
  const [notice, ...texts] = await search(node);
  expect(notice).toMatch(/^davit: earlier lines were not kept/);
  expect(texts).toEqual(
    noise(9_000)
      .slice(-1_000)
      .map(([, text]) => text),
  );
  expect(readdirSync(node.directory)).toHaveLength(1);
});

test("logs are deleted after seven days, and files of an interrupted save after a minute", async () => {
  const node = new NodeLogs();
  await node.remove(node.add(logOf("web"), noise(1)));
  const [file = ""] = readdirSync(node.directory);
  writeFileSync(join(node.directory, `${file}.77.tmp`), "half a file");
  expect(await search(node)).toHaveLength(1);
  node.clock.stepWall(6.9 * DAY_MS);
  await node.archive.prune();
  expect(readdirSync(node.directory)).toEqual([file]);
  node.clock.stepWall(0.2 * DAY_MS);
  await node.clock.advance(60_000);
  await until(() => readdirSync(node.directory).length === 0);
});

test("when the log archive is short of space, the service that uses the most space loses its oldest logs", async () => {
  const node = new NodeLogs();
  await node.remove(node.add(logOf("quiet"), noise(2)));
  for (const attempt of [1, 2, 3]) await node.remove(node.add(logOf("loud", attempt), noise(900)));
  const paths = readdirSync(node.directory)
    .toSorted()
    .map((file) => join(node.directory, file));
  for (const [index, path] of paths.entries())
    utimesSync(path, 0, Date.now() / 1_000 - (path.includes("quiet") ? 99 : 9 - index));
  const { size } = statSync(paths[0] ?? "");
  await node.configure({ maxAgeMs: DAY_MS, maxBytes: Math.round(2.5 * size) });
  expect(await keysOf(node)).toEqual(["loud.2", "loud.3", "quiet.1"]);
  node.freeBytes = 25 * size;
  await node.archive.prune();
  expect(await keysOf(node)).toEqual(["loud.3", "quiet.1"]);
});

test("when the log archive is short of space, a stack with many small logs loses them before another stack's larger log", async () => {
  const node = new NodeLogs();
  await node.remove(node.add({ ...logOf("shop_web"), stack: "shop" }, noise(900)));
  const { size } = statSync(join(node.directory, readdirSync(node.directory)[0] ?? ""));
  for (const name of ["a", "b", "c", "d", "e", "f"])
    await node.remove(node.add({ ...logOf(`blog_${name}`), stack: "blog" }, noise(400)));
  await node.configure({ maxAgeMs: DAY_MS, maxBytes: Math.round(2.6 * size) });
  const keys = await keysOf(node);
  expect(keys).toContain("shop_web.1");
  expect(keys).toHaveLength(4);
});

test.each([
  { maxAgeMs: 0, maxBytes: 1e9 },
  { maxAgeMs: DAY_MS, maxBytes: 0 },
])("the log limits %j delete all saved logs and turn off log saving", async (retention) => {
  const node = new NodeLogs();
  await node.remove(node.add(logOf("web", 1), noise(1)));
  await node.configure(retention);
  await node.remove(node.add(logOf("web", 2), noise(1)));
  expect(readdirSync(node.directory)).toEqual([]);
});

test("the agent does not save the output of `davit run` in its log archive", async () => {
  const node = new NodeLogs();
  await node.remove(node.add(logOf("web"), noise(1), { "davit.one-off": "1" }));
  expect(await keysOf(node)).toEqual([]);
});

test("a log search ignores colour codes, both in container logs and in archived logs", async () => {
  const node = new NodeLogs();
  const line = "\u001b[1;31mERROR\u001b[0m red";
  await node.remove(node.add(logOf("web", 1), [[1, line]]));
  node.add(logOf("web", 2), [[2, line]]);
  expect(await search(node, { grep: "^ERROR red$" })).toEqual([line, line]);
});

test("a damaged log archive file causes a warning, and the other logs are still searched", async () => {
  const node = new NodeLogs();
  await node.remove(node.add(logOf("db"), noise(1)));
  truncateSync(join(node.directory, readdirSync(node.directory)[0] ?? ""), 15);
  await node.remove(node.add(logOf("web"), [[5, "still here"]]));
  expect(await search(node)).toEqual([expect.stringMatching(/^cannot read the log of db, attempt 1: /), "still here"]);
});

test("a log search with a pattern that takes too long is stopped, and does not block the agent's timers", async () => {
  const node = new NodeLogs();
  const lines = Array.from({ length: 900 }, (_, index): TimedText => [index, "a".repeat(200)]);
  await node.remove(node.add(logOf("web"), lines));
  let texts: string[] | undefined;
  void search(node, { grep: "(a+)+(a+)+b" }).then((result) => (texts = result));
  await until(() => (void node.clock.advance(5_000), texts !== undefined));
  expect(texts).toEqual([expect.stringMatching(/^the search was stopped: .* use a simpler one/)]);
});

test.each([30, 9_000])(
  "each attempt in a container has its own part of %i lines, before and after the container's removal",
  async (count) => {
    const node = new NodeLogs();
    const texts = noise(count).map(([, text]) => text);
    const container = node.add(logOf("web"), noise(count));
    // The third attempt wrote nothing.
    const restarts = [10, count - 5, count - 5].map((line, index) => ({
      attempt: index + 2,
      container: 1,
      sinceMs: 1_000 + line,
    }));
    node.runs.set("web", { ...firstRun(asId("web"), "boot", 0), restarts });
    const expectParts = async (): Promise<void> => {
      const parts = await Promise.all([1, 2, 3, 4].map((attempt) => search(node, { keys: [`web.${attempt}`] })));
      expect(parts).toEqual([texts.slice(0, 10), texts.slice(10, -5), [], texts.slice(-5)]);
      expect(await search(node, { tail: 7 })).toEqual(texts.slice(-7));
    };
    await expectParts();
    await node.remove(container);
    await expectParts();
  },
);
