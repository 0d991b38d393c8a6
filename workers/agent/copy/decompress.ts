// Decompresses an archive in one of the formats that `docker cp` accepts, with the host's programs.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { pipeline } from "node:stream/promises";
import type { ByteStream } from "#images/streams.ts";

/** The first bytes of each format, in hex. */
const SIGNATURES = { gzip: /^1f8b08/, bzip2: /^425a683.3141/, xz: /^fd377a585a00/, zstd: /^28b52ffd/ };
const SIGNATURE_BYTES = 6;

export async function* decompressed(input: AsyncIterable<Uint8Array>): ByteStream {
  const chunks = input[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  while (head.length < SIGNATURE_BYTES) {
    const next = await chunks.next();
    if (next.done === true) break;
    head = Buffer.concat([head, next.value]);
  }
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield head;
    yield* { [Symbol.asyncIterator]: () => chunks };
  }
  const start = head.toString("hex", 0, SIGNATURE_BYTES);
  const [program] = Object.entries(SIGNATURES).find(([, signature]) => signature.test(start)) ?? [];
  if (program === undefined) return yield* whole();
  const child = spawn(program, ["-dc"], { stdio: ["pipe", "pipe", "ignore"] });
  const hasSucceeded = Promise.all([once(child, "close"), pipeline(whole(), child.stdin)]).then(
    ([[code]]) => code === 0,
    () => false,
  );
  if (child.pid !== undefined) yield* child.stdout;
  if (!(await hasSucceeded))
    throw new Error(`the node cannot unpack the archive with ${program}: send it uncompressed`);
}
