// Streams a tar archive of any size as a response. The stream ends early if its token is revoked.

import type { Actor } from "./context.ts";
import type { ApiDependencies } from "./dependencies.ts";
import type { OpenStream } from "./open-streams.ts";

export const ARCHIVE_HEADERS = { "content-type": "application/x-tar", "cache-control": "no-store" } as const;

/**
 * Responds only after the first bytes have arrived, so that an early failure becomes a normal error response. Calls
 * `release` at the end.
 */
export async function archiveResponse(
  { streams }: ApiDependencies,
  actor: Actor,
  chunks: AsyncGenerator<Uint8Array, void>,
  release = (): void => undefined,
): Promise<Response> {
  try {
    const first = await chunks.next();
    const register = (end: OpenStream["end"]): (() => void) => {
      const close = streams.open(actor, { end, bufferedBytes: () => 0 });
      return () => (close(), release());
    };
    return new Response(toReadableStream(first, chunks, register), { headers: ARCHIVE_HEADERS });
  } catch (error) {
    release();
    await chunks.return();
    throw error;
  }
}

/** `register` gets the function that ends the stream early, and returns a function to call when the stream ends. */
function toReadableStream(
  first: IteratorResult<Uint8Array, void>,
  chunks: AsyncGenerator<Uint8Array, void>,
  register: (end: OpenStream["end"]) => () => void,
): ReadableStream<Uint8Array> {
  let firstChunk: Promise<IteratorResult<Uint8Array, void>> | undefined = Promise.resolve(first);
  let output: ReadableStreamDefaultController<Uint8Array> | undefined;
  const onEnd = register((reason) => {
    output?.error(reason);
    onEnd();
    chunks.return().catch(() => undefined);
  });
  return new ReadableStream<Uint8Array>({
    start: (controller) => void (output = controller),
    async pull(controller) {
      try {
        const { done, value } = await (firstChunk ?? chunks.next());
        firstChunk = undefined;
        if (done !== true) return controller.enqueue(value);
        onEnd();
        controller.close();
      } catch (error) {
        onEnd();
        controller.error(error);
      }
    },
    async cancel() {
      onEnd();
      await chunks.return();
    },
  });
}
