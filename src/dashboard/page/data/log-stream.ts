// Reads logs for the page: the newest lines, live output, earlier lines, and whole logs for a download. The nodes do
// all searching and filtering.

import { useEffect, useState } from "preact/hooks";
import type { LogLine, LogNote, LogQuery } from "#contract/services/tasks.ts";
import { backoffMs } from "#core/base/backoff.ts";
import { mergeLines } from "../../model/log-lines.ts";
import type { Failure } from "../../protocol.ts";
import { BATCH_PAUSE_MS, clusterStore, pause, versionStore } from "./live.ts";
import { startCall, type PendingCall, type StreamEvent } from "./socket.ts";
import { useStore } from "./store.ts";

/** The number of lines that are loaded at first, and by each click on "Earlier lines". */
export const PAGE_LINES = 500;
const MAX_LIVE_LINES = 2_000;
/**
 * After a failure or a warning about a node, the logs are read again. The delay doubles with each retry.
 */
const RETRY_DELAY_MS = { initial: 2_000, max: 60_000 };
/** How long the notes of the previous stream stay on the page after a new stream has opened. */
const KEEP_OLD_NOTES_MS = 1_500;
const RETRIED_CODES: ReadonlySet<Failure["code"]> = new Set(["unavailable", "timeout", "too_many", "too_large"]);

export type LogRequest = {
  readonly resource: "services" | "tasks" | "jobs";
  readonly query: LogQuery & { readonly ref: string; readonly run?: number };
};
export type LogBatch = { readonly lines: readonly LogLine[]; readonly notes: readonly LogNote[] };

/** Passes log lines to `receive` in batches. Without `follow`, no line is dropped, even if `receive` is slow. */
export function readLogs({ resource, query }: LogRequest, receive: (batch: LogBatch) => unknown): PendingCall {
  const route = `GET /v1/${resource}/{ref}/logs` as const;
  return startCall<StreamEvent>(
    { kind: "follow", route, input: query, lossless: query.follow !== true },
    (events, skipped) => {
      const dataOf = (kind: string): unknown[] => events.filter(({ event }) => event === kind).map(({ data }) => data);
      const notes = dataOf("note") as LogNote[];
      if (skipped > 0) notes.push({ message: "some lines came too fast and are left out; a download has all of them" });
      return receive({ lines: dataOf("log") as LogLine[], notes });
    },
  );
}

/** Returns the last `PAGE_LINES` lines before the time `until`. */
export async function readEarlier({ resource, query }: LogRequest, until: string): Promise<LogBatch> {
  const [lines, notes]: [LogLine[], LogNote[]] = [[], []];
  await readLogs({ resource, query: { ...query, until, last: PAGE_LINES } }, (batch) => {
    lines.push(...batch.lines);
    notes.push(...batch.notes);
  }).result;
  return { lines, notes };
}

export type LogState = LogBatch & {
  /** True once the past lines have arrived. */
  readonly isLoaded: boolean;
  readonly failure?: Failure | undefined;
};

const NOT_LOADED: LogState = { lines: [], notes: [], isLoaded: false };

/**
 * Returns the newest lines, and with `isLive` adds new ones. The lines stay when the connection or a node is lost, and
 * the gap is filled after reconnecting. The caller must mount a new component for another request.
 */
export function useLogs(request: LogRequest, isLive: boolean): LogState {
  const [state, setState] = useState(NOT_LOADED);
  const [retryCount, setRetryCount] = useState(0);
  const nodes = [...(useStore(clusterStore)?.nodes.values() ?? [])];
  const readyNodes = nodes.flatMap(({ name, presence }) => (presence === "ready" ? name : [])).join();
  const follow = isLive && state.isLoaded;
  useEffect(() => {
    let retryTimer: ReturnType<typeof setTimeout> | undefined;
    const retryLater = (): void => {
      const delayMs = backoffMs(RETRY_DELAY_MS.initial, retryCount + 1, RETRY_DELAY_MS.max);
      retryTimer ??= setTimeout(() => setRetryCount(retryCount + 1), delayMs);
    };
    // The new stream resends the notes that still apply. After a short wait, drop the notes that it did not resend.
    const currentMessages = new Set<string>();
    const dropOldNotes = (): void =>
      setState((previous) => ({
        ...previous,
        notes: previous.notes.filter(({ message }) => currentMessages.has(message)),
      }));
    const notesTimer = setTimeout(dropOldNotes, KEEP_OLD_NOTES_MS);
    setState((previous) => ({ ...previous, failure: undefined }));
    const query = { ...request.query, ...rangeToRead(state), follow };
    const { result, cancel } = readLogs({ ...request, query }, (batch) => {
      for (const { message } of batch.notes) currentMessages.add(message);
      setState((previous) => withBatch(previous, batch));
      if (follow && batch.notes.some(({ node }) => node !== undefined)) retryLater();
      return follow ? pause(BATCH_PAUSE_MS) : undefined;
    });
    result.then(
      () => (follow ? retryLater() : setState((previous) => ({ ...previous, isLoaded: true }))),
      (failure: Failure) => {
        setState((previous) => ({ ...previous, failure }));
        if (RETRIED_CODES.has(failure.code)) retryLater();
      },
    );
    return () => (cancel(), clearTimeout(retryTimer), clearTimeout(notesTimer));
  }, [follow, readyNodes, retryCount, useStore(versionStore)]);
  return state;
}

/**
 * Selects the lines to read. A reopened stream reads the whole time span of the shown lines again. Continuing after the
 * newest line would lose the lines of a node that was slower, or whose clock is behind.
 */
function rangeToRead({ lines, isLoaded }: LogState): LogQuery {
  if (!isLoaded) return { last: PAGE_LINES };
  const since = lines.length < PAGE_LINES ? undefined : lines[0]?.at;
  return { last: MAX_LIVE_LINES, ...(since === undefined ? {} : { since }) };
}

function withBatch(state: LogState, { lines, notes }: LogBatch): LogState {
  // A note that explained an empty log is out of date when the first lines arrive.
  const isFirstOutput = state.isLoaded && state.lines.length === 0 && lines.length > 0;
  const oldNotes = state.notes.filter(({ node }) => !isFirstOutput || node !== undefined);
  const newNotes = notes.filter(({ message }) => !oldNotes.some((note) => note.message === message));
  return {
    ...state,
    lines: mergeLines(state.lines, lines).slice(-MAX_LIVE_LINES),
    notes: [...oldNotes, ...newNotes],
  };
}
