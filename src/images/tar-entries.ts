// Reads the entries of a tar archive one at a time, without holding their contents in memory.

import { Readable } from "node:stream";
import { extract, type Header } from "tar-stream";
import type { ByteStream } from "./streams.ts";

export type TarEntry = {
  readonly name: string;
  readonly isFile: boolean;
  readonly sizeBytes: number;
  readonly header: Header;
  /** The content of a file must be read to its end before the next entry comes. */
  readonly content: ByteStream;
};

export async function* tarEntries(
  bytes: ByteStream,
  filenameEncoding: "utf8" | "latin1" = "utf8",
): AsyncGenerator<TarEntry> {
  // The package's types lack this option.
  const entries = extract({ filenameEncoding } as Parameters<typeof extract>[0]);
  const source = Readable.from(bytes, { objectMode: false });
  source.on("error", (error) => entries.destroy(error));
  source.on("data", (chunk: Uint8Array) => entries.write(chunk) || source.pause());
  source.on("end", () => entries.end(undefined));
  entries.on("drain", () => source.resume());
  try {
    for await (const entry of entries) {
      const { name, type, size: sizeBytes } = entry.header;
      if (type !== "file") entry.resume();
      yield { name, isFile: type === "file", sizeBytes, header: entry.header, content: entry as ByteStream };
    }
  } finally {
    source.destroy();
  }
}
