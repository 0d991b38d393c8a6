// Tests the export of a stack's data with the agents' real operations, and the response that carries it. The tests need
// root. The pause of containers is tested on lab hosts.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { stackDataStream } from "#api/handlers/services/stack-data-stream.ts";
import { createClusterBackupClient } from "#coordinator/cluster-backups/client.ts";
import { readStack } from "#coordinator/cluster-backups/read-stack.ts";
import type { RepositoryClient } from "#coordinator/volumes/clients/repository-client.ts";
import { createVolumeClient, type VolumeClientInput } from "#coordinator/volumes/clients/volume-client.ts";
import type { DataPart } from "#core/commands/stacks/describe-export.ts";
import { SNAPSHOT_FOLDER } from "#core/model/functions/function-files.ts";
import type { MountingContainer } from "#ports/engine-volumes.ts";
import { LocalNode, localTransports } from "#test/agent/volumes/local-node.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

const [n1, n2] = [new LocalNode("n1"), new LocalNode("n2")];
const transports = localTransports(n1, n2);
const reader = {
  clusterBackupClient: createClusterBackupClient({} as RepositoryClient, transports.operations),
  volumes: createVolumeClient(transports as VolumeClientInput),
  newId: (): string => crypto.randomUUID(),
};
const RUNNING = { id: "c", state: "running" } as MountingContainer;
const leftovers = (): string => [n1, n2].map((host) => host.sh("find . -name 'davit-moment-*'")).join("");

/** Both nodes are in this process, where each moment needs an ID of its own. So only n1 may pause. */
function read(signal = new AbortController().signal): AsyncGenerator<DataPart, void> {
  const db = { name: "db", source: "db", holder: n1.node, mayPause: true };
  return readStack(reader, [db, { name: "film", source: "film", holder: n2.node, mayPause: false }], 1, signal);
}

beforeEach(() => {
  for (const host of [n1, n2]) host.reset();
  n1.sh(`mkdir -p volumes/db/_data/${SNAPSHOT_FOLDER}; head -c 20M /dev/urandom > volumes/db/_data/rows`);
  n2.sh("mkdir -p volumes/film/_data; echo scene > volumes/film/_data/one");
  // A pause would fail, because this container has no process.
  n2.users = [RUNNING];
});
afterAll(() => [n1, n2].forEach((host) => host.remove()));

test("a volume with pause: false is exported without a pause, and a running backup keeps its copies", async () => {
  const parts = await Array.fromAsync(read());
  expect(parts.filter(({ bytes }) => bytes === undefined).map(({ index }) => index)).toEqual([0, 1]);
  expect(Buffer.concat(parts.flatMap(({ index, bytes }) => (index === 1 && bytes) || [])).toString()).toContain(
    "scene",
  );
  expect(n1.sh("ls -A volumes/db/_data")).toContain(SNAPSHOT_FOLDER);
  expect(leftovers()).toBe("");
});

test("a change on one node while another is read fails the export", async () => {
  const parts = read();
  await parts.next();
  n2.sh("echo more >> volumes/film/_data/one");
  await expect(Array.fromAsync(parts)).rejects.toMatchObject({
    message: `film has 'pause: false': the file "one" changed while the volume was read`,
    mayPassLater: true,
  });
  expect(leftovers()).toBe("");
});

test("a busy volume with pause: false fails the export before any other is paused", async () => {
  const writer = spawn("sh", ["-c", "while :; do echo more >> volumes/film/_data/one; done"], { cwd: n2.root });
  onTestFinished(async () => {
    writer.kill();
    await once(writer, "exit");
  });
  n1.beforeOperation = (name) => expect.fail(`n1 was asked for ${name}`);
  await expect(read().next()).rejects.toThrow("files are changing in film, where 'pause: false' forbids a pause");
});

async function begunResponse(clock: FakeClock): Promise<AsyncGenerator<Uint8Array, void>> {
  const ended = new AbortController();
  const response = stackDataStream(clock, [], read(ended.signal), () => ended.abort());
  for (let bytes = 0; bytes < 100_000;) bytes += (await response.next()).value?.length ?? 0;
  expect(leftovers()).not.toBe("");
  return response;
}

test("the nodes drop the moment when the client vanishes", async () => {
  await (await begunResponse(new FakeClock())).return();
  await expect.poll(leftovers).toBe("");
});

test("the nodes drop the moment when the client stalls, which learns why if it goes on", async () => {
  const clock = new FakeClock();
  const response = await begunResponse(clock);
  await expect.poll(() => clock.advance(120_000).then(leftovers)).toBe("");
  const rest = Buffer.concat(await Array.fromAsync(response)).toString("latin1");
  expect(rest).toContain("the download has stalled for 120 s");
  expect(rest).not.toContain("1/end");
});

test("the response is not silent while the nodes prepare the moment", async () => {
  const clock = new FakeClock();
  const prepared = Promise.withResolvers<IteratorResult<DataPart>>();
  const parts = { [Symbol.asyncIterator]: () => ({ next: () => prepared.promise }) };
  const response = Array.fromAsync(stackDataStream(clock, [], parts, () => undefined));
  await clock.advance(60_000);
  prepared.resolve({ done: true, value: undefined });
  expect(
    Buffer.concat(await response)
      .toString()
      .match(/waiting/g),
  ).toHaveLength(4);
});
