// Downloads all log lines that pass the filter as a text file, without colour codes.

import Anser from "anser";
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { formatBytes } from "#core/base/format-bytes.ts";
import { sourceOf } from "../../model/log-lines.ts";
import type { Failure } from "../../protocol.ts";
import { type LogBatch, type LogRequest, readLogs } from "../data/log-stream.ts";
import { pluralize } from "./components.tsx";
import { toastStore } from "./dialog.tsx";

/** The size is limited, because the browser keeps the whole file until the download is complete. */
const MAX_DOWNLOAD_BYTES = 256 * 1024 * 1024;
const TOO_LARGE: Failure = {
  code: "too_large",
  message: `the logs are larger than ${formatBytes(MAX_DOWNLOAD_BYTES)}`,
  hint: "choose a shorter time range, or search for a text",
};

type DownloadProps = { readonly request: LogRequest; readonly onFailure: (failure: Failure | undefined) => void };

export function DownloadButton({ request, onFailure }: DownloadProps): VNode {
  /** Undefined unless a download is running. */
  const [receivedBytes, setReceivedBytes] = useState<number>();
  const isRunning = receivedBytes !== undefined;
  useEffect(() => {
    if (!isRunning) return undefined;
    onFailure(undefined);
    const file = new LogFile();
    const { result, cancel } = readLogs(request, (batch) => {
      file.append(batch);
      if (file.bytes > MAX_DOWNLOAD_BYTES) throw TOO_LARGE;
      setReceivedBytes((previous) => (previous === undefined ? undefined : file.bytes));
    });
    void result
      .then(
        () => file.save(),
        (failure: Failure) => onFailure({ ...failure, message: `nothing was downloaded: ${failure.message}` }),
      )
      .then(() => setReceivedBytes(undefined));
    return cancel;
  }, [isRunning]);
  return (
    <button onClick={() => setReceivedBytes(isRunning ? undefined : 0)}>
      {isRunning ? `Cancel download (${formatBytes(receivedBytes)})` : "Download"}
    </button>
  );
}

class LogFile {
  bytes = 0;
  readonly #parts: Blob[] = [];
  #baseName = "davit";
  #lineCount = 0;
  #isIncomplete = false;

  /** Also writes the server's notes to the file, because they report missing lines. */
  append({ lines, notes }: LogBatch): void {
    const part = new Blob([
      ...notes.map(({ message }) => `davit: ${message}\n`),
      ...lines.map((line) => `${line.at} ${sourceOf(line)} ${Anser.ansiToText(line.text)}\n`),
    ]);
    this.#parts.push(part);
    this.bytes += part.size;
    this.#baseName = lines[0]?.service ?? this.#baseName;
    this.#lineCount += lines.length;
    this.#isIncomplete ||= notes.some(({ node }) => node !== undefined);
  }

  save(): void {
    const link = document.createElement("a");
    link.href = URL.createObjectURL(new Blob(this.#parts, { type: "text/plain" }));
    link.download = `${this.#baseName}.log`;
    link.click();
    URL.revokeObjectURL(link.href);
    const warning = this.#isIncomplete ? ". Some are missing: see the lines that start with 'davit:'" : "";
    toastStore.set(`Downloaded ${pluralize(this.#lineCount, "line")}${warning}`);
  }
}
