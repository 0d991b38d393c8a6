// Splits chunks of container output into lines, and separates Docker's timestamp prefix from the text of each line.

import type { LogChunk } from "#ports/container-engine.ts";

export type LogLine = { readonly stream: "stdout" | "stderr"; readonly at: string; readonly text: string };

/** An unterminated line is split at this length, to limit memory use. */
export const MAX_LINE_CHARS = 64 * 1024;

export class LogLineSplitter {
  readonly #partialLines = { stdout: "", stderr: "" };
  readonly #decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };
  /** The timestamp of a line whose first part has already been returned. */
  readonly #partialLineTimes = { stdout: "", stderr: "" };

  push(chunk: LogChunk): LogLine[] {
    const { stream } = chunk;
    const text = this.#partialLines[stream] + this.#decoders[stream].decode(chunk.bytes, { stream: true });
    const parts = text.split("\n");
    const partialLine = parts.pop() ?? "";
    const lines = parts.map((line) => this.#parseLine(stream, line, true));
    this.#partialLines[stream] = partialLine.length > MAX_LINE_CHARS ? "" : partialLine;
    if (partialLine.length > MAX_LINE_CHARS) lines.push(this.#parseLine(stream, partialLine, false));
    return lines;
  }

  /** Returns the remaining output that has no final newline. */
  end(): LogLine[] {
    const streams = ["stdout", "stderr"] as const;
    return streams
      .filter((stream) => this.#partialLines[stream] !== "")
      .map((stream) => this.#parseLine(stream, this.#partialLines[stream], true));
  }

  /**
   * Docker stores a line over 16 KiB in pieces and prefixes each piece with the first piece's timestamp, so every
   * occurrence of that timestamp is removed. A program is very unlikely to print the same nanosecond timestamp itself.
   */
  #parseLine(stream: LogLine["stream"], line: string, isComplete: boolean): LogLine {
    const timestamp = /^\d{4}-\d\d-\d\dT\S+(?= |$)/.exec(line)?.[0] ?? this.#partialLineTimes[stream];
    this.#partialLineTimes[stream] = isComplete ? "" : timestamp;
    const text = timestamp === "" ? line : `${line} `.replaceAll(`${timestamp} `, "").slice(0, -1);
    return { stream, at: timestamp, text: text.replace(/\r$/, "") };
  }
}
