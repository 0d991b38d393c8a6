// Reads a container's log from the files of Docker's json-file driver. Reading through Docker's API takes about ten
// times as long, because the API sends each line separately. Each line of a file is one entry:
// {"log":"text\n","stream":"stdout","time":"…"}.

import { type FileHandle, open } from "node:fs/promises";
import { toLogTime } from "#core/logs/line-filter.ts";
import { type LogLine, MAX_LINE_CHARS } from "./log-lines.ts";

const CHUNK_BYTES = 256 * 1024;

type Entry = { readonly log: string; readonly stream: string; readonly time: string };

/**
 * Opens the log and its rotated files (`path.1` is the newest of those), and returns them oldest first. The list is
 * empty if the log cannot be opened. Open files stay readable after a rotation or the container's removal.
 */
export async function openLogFiles(path: string): Promise<readonly FileHandle[]> {
  const filesByInode = new Map<number, FileHandle>();
  for (let number = 0; ; number++) {
    const file = await open(number === 0 ? path : `${path}.${number}`).catch(() => undefined);
    if (file === undefined) return [...filesByInode.values()].toReversed();
    // If Docker rotates the files now, one of them appears under two names.
    const { ino } = await file.stat();
    if (filesByInode.has(ino)) await file.close();
    else filesByInode.set(ino, file);
  }
}

/** Returns the time of a file's first entry, if it has one. */
export async function readFirstTime(path: string): Promise<string | undefined> {
  const entry = parseEntry((await Bun.file(path).slice(0, CHUNK_BYTES).text()).split("\n", 1)[0] ?? "");
  return entry && toLogTime(entry.time);
}

/** Yields the lines of the files in batches, and closes the files. */
export async function* readLogFiles(files: readonly FileHandle[]): AsyncGenerator<readonly LogLine[]> {
  const joiner = new EntryJoiner();
  try {
    for (const file of files) {
      let rest = "";
      for await (const chunk of file.createReadStream({
        encoding: "utf8",
        highWaterMark: CHUNK_BYTES,
        autoClose: false,
      })) {
        const jsonLines = `${rest}${chunk as string}`.split("\n");
        rest = jsonLines.pop() ?? "";
        yield joiner.push(jsonLines);
      }
    }
    yield joiner.end();
  } finally {
    await Promise.all(files.map((file) => file.close()));
  }
}

/** Joins entries into lines. Docker stores a long line as several entries, and only the last ends with a newline. */
class EntryJoiner {
  readonly #partialLines = new Map<LogLine["stream"], LogLine>();

  push(jsonLines: readonly string[]): readonly LogLine[] {
    const lines: LogLine[] = [];
    for (const json of jsonLines) {
      const entry = parseEntry(json);
      if (entry === undefined) continue;
      const stream = entry.stream === "stderr" ? "stderr" : "stdout";
      const partialLine = this.#partialLines.get(stream);
      const at = partialLine?.at ?? toLogTime(entry.time);
      const text = (partialLine?.text ?? "") + entry.log;
      if (partialLine !== undefined) this.#partialLines.delete(stream);
      if (text.endsWith("\n")) lines.push({ stream, at, text: text.slice(0, text.endsWith("\r\n") ? -2 : -1) });
      else if (text.length > MAX_LINE_CHARS) lines.push({ stream, at, text });
      else this.#partialLines.set(stream, { stream, at, text });
    }
    return lines;
  }

  /** Returns the output that has no final newline. */
  end(): readonly LogLine[] {
    return [...this.#partialLines.values()];
  }
}

/** Returns undefined for a damaged entry. A power cut or a full disk can damage an entry. */
function parseEntry(json: string): Entry | undefined {
  try {
    const entry = JSON.parse(json.slice(json.indexOf("{"))) as Partial<Entry>;
    return typeof entry.log === "string" && typeof entry.time === "string" ? (entry as Entry) : undefined;
  } catch {
    return undefined;
  }
}
