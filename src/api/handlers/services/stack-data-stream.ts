// Sends all data of a stack in one response, so that the nodes hold its moment exactly as long as the request lasts. An
// archive's size is not known in advance, so the response is a tar archive of parts. docs/export.md has its entries.

import { pack, type Pack } from "tar-stream";
import { DATA_ENTRIES } from "#contract/base/constants.ts";
import type { ExportedData, ExportFailure } from "#contract/services/stack-export.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type DataPart, NoMomentError } from "#core/commands/stacks/describe-export.ts";
import type { ByteStream } from "#images/streams.ts";
import type { Clock } from "#ports/clock.ts";

/** How long a client may take for one part. Meanwhile, the copies of the moment take space on the nodes. */
const MAX_STALL_MS = 120_000;
/** Listing many files takes minutes, and servers and proxies close a silent connection. */
const KEEP_ALIVE_MS = 15_000;
/** The names of the parts sort in their order, up to terabytes. */
const PART_DIGITS = 10;

type Send = (name: string, bytes?: Uint8Array) => Promise<void>;

/** `parts` has those items of `list` that are not left out. `abort` must end it, also while it waits for a node. */
export async function* stackDataStream(
  clock: Pick<Clock, "after">,
  list: readonly ExportedData[],
  parts: AsyncIterable<DataPart>,
  abort: () => void,
): AsyncGenerator<Uint8Array, void> {
  const archive = pack();
  const send: Send = (name, bytes) => addEntry(clock, archive, name, bytes);
  const keepAlive = (): void => {
    send(DATA_ENTRIES.waiting).catch(() => undefined);
    timer = clock.after(KEEP_ALIVE_MS, keepAlive);
  };
  let timer = clock.after(KEEP_ALIVE_MS, keepAlive);
  void sendAll(send, list, parts)
    .finally(() => timer.cancel())
    .catch((error: unknown) => send(DATA_ENTRIES.failure, Buffer.from(JSON.stringify(failureOf(error)))))
    .catch(() => undefined)
    .finally(() => archive.finalize());
  try {
    yield* archive as ByteStream;
  } finally {
    abort();
  }
}

async function sendAll(send: Send, list: readonly ExportedData[], parts: AsyncIterable<DataPart>): Promise<void> {
  await send(DATA_ENTRIES.list, Buffer.from(JSON.stringify(list)));
  let count = 0;
  for await (const { index, bytes } of parts) {
    const part = bytes === undefined ? DATA_ENTRIES.end : `part-${`${count++}`.padStart(PART_DIGITS, "0")}`;
    await send(`${index + 1}/${part}`, bytes);
  }
}

/** Resolves when the response has room for more. */
async function addEntry(
  clock: Pick<Clock, "after">,
  archive: Pack,
  name: string,
  bytes: Uint8Array = new Uint8Array(),
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  archive.entry({ name }, Buffer.from(bytes), (error) => (error ? reject(error) : resolve())).on("error", reject);
  const timer = clock.after(MAX_STALL_MS, () =>
    reject(new DavitError("timeout", `the download has stalled for ${MAX_STALL_MS / 1_000} s`)),
  );
  await promise.finally(() => timer.cancel());
}

function failureOf(error: unknown): ExportFailure {
  const kind = error instanceof NoMomentError ? (error.mayPassLater ? "changed" : "impossible") : "unreadable";
  return { kind, reason: reasonOf(error) };
}
