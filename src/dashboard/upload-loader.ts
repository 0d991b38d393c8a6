// Loads the shared dashboard's Compose files in a worker thread. A large file takes seconds, in which the coordinator's
// main thread would miss the heartbeats of all nodes.

import type { LoadResult } from "#compose/load.ts";
import { DavitError } from "#core/base/errors.ts";
import { QueuesByKey } from "#core/base/queues-by-key.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { ComposeUpload } from "./protocol.ts";
import type { Upstream } from "./upstream.ts";

export type LoadReply =
  | { readonly result: LoadResult }
  | { readonly failure: Pick<DavitError, "code" | "message" | "hint" | "details"> };

/** Loads one file at a time, which bounds the memory. Callers take turns, so that one cannot keep the others waiting. */
export function createUploadLoader(): Upstream["loadUpload"] {
  const all = new SerialQueue();
  const byCaller = new QueuesByKey(() => new SerialQueue());
  return (upload, caller) => byCaller.run(caller, () => all.run(() => loadInWorker(upload)));
}

async function loadInWorker(upload: ComposeUpload): Promise<LoadResult> {
  // In the compiled binary, all modules are bundled at the root and the worker is a separate entry point.
  const isCompiled = import.meta.url.startsWith("file:///$bunfs/");
  const path = isCompiled ? "./workers/compose/main.js" : "../../workers/compose/main.ts";
  const worker = new Worker(new URL(path, import.meta.url));
  const { promise, resolve, reject } = Promise.withResolvers<LoadReply>();
  const fail = (reason: string): void => reject(new DavitError("internal", `cannot read the Compose file: ${reason}`));
  worker.addEventListener("message", ({ data }: MessageEvent<LoadReply>) => resolve(data));
  worker.addEventListener("error", ({ message }) => fail(message));
  worker.addEventListener("close", () => fail("its worker ended"));
  worker.postMessage(upload, []);
  const reply = await promise.finally(() => worker.terminate());
  if ("result" in reply) return reply.result;
  const { code, message, ...options } = reply.failure;
  throw new DavitError(code, message, options);
}
