// Imports and exports images as tar archives, like `docker load` and `docker save`.

import { reasonOf } from "#core/base/errors.ts";
import { EngineError } from "#ports/container-engine.ts";
import { bodyOf, type EngineHttp } from "./http-client.ts";
import { parseProgressOrThrow, readJsonLines } from "./streams.ts";

/** How long Docker may take to unpack an archive after its last byte. Allows for tens of GiB on a slow disk. */
const UNPACK_TIMEOUT_MS = 1_800_000;

export async function loadImage(http: EngineHttp, archive: AsyncIterable<Uint8Array>): Promise<void> {
  const description = "load the image";
  const controller = new AbortController();
  const abort = (reason: string): void => controller.abort(new EngineError("failed", `${description}: ${reason}`));
  let timer: ReturnType<typeof setTimeout> | undefined;
  async function* monitoredArchive(): AsyncGenerator<Uint8Array> {
    try {
      yield* archive;
      timer = setTimeout(
        () => abort(`the engine did not unpack it within ${UNPACK_TIMEOUT_MS / 60_000} min`),
        UNPACK_TIMEOUT_MS,
      );
    } catch (error) {
      abort(`it did not arrive completely (${reasonOf(error)})`);
    }
  }
  try {
    const call = {
      method: "POST",
      query: { quiet: "1" },
      headers: { "content-type": "application/x-tar" },
      archive: monitoredArchive(),
      timeoutMs: 0,
      signal: controller.signal,
      description,
    } as const;
    for await (const line of readJsonLines(bodyOf(await http.open("/images/load", call), call)))
      parseProgressOrThrow(line, description);
  } catch (error) {
    throw controller.signal.aborted ? (controller.signal.reason as Error) : error;
  } finally {
    clearTimeout(timer);
  }
}

export async function* saveImage(http: EngineHttp, reference: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const call = { timeoutMs: 0, signal, description: `save image ${reference}` };
  yield* bodyOf(await http.open(`/images/${reference}/get`, call), call);
}
