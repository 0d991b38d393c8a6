// Shows the logs of a service, task or job run, merged by time: the lines that the nodes have stored, then new lines.
// ANSI colours become CSS classes; log text is never interpreted as HTML.

import Anser from "anser";
import type { RefObject, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { LogLine, LogNote } from "#contract/services/tasks.ts";
import { sourceOf, toLogQuery } from "../../model/log-lines.ts";
import type { Failure } from "../../protocol.ts";
import { clusterStore, connectionErrorStore, canOpenShell, nowMs } from "../data/live.ts";
import { type LogRequest, type LogState, PAGE_LINES, readEarlier, useLogs } from "../data/log-stream.ts";
import { FailureNotice, href, pluralize } from "./components.tsx";
import { useSubmission } from "./dialog.tsx";
import { DownloadButton } from "./log-download.tsx";
import { useLogFilter } from "./log-filter.tsx";

/** The maximum number of lines in a paused view. If earlier lines exceed it, the newest lines are dropped. */
const MAX_PAUSED_LINES = 5_000;
const MAX_LINE_CHARS = 4_000;
/** The log stops auto-scrolling when the user scrolls more than this many pixels up from the end. */
const FOLLOW_THRESHOLD_PIXELS = 40;
const TIME_FORMAT = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const DAY_FORMAT = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });

type LogsProps = {
  readonly resource: LogRequest["resource"];
  readonly id: string;
  /** Selects one run of a job, or one container of a service. */
  readonly scope?: { readonly run: number } | { readonly task: string; readonly attempt: number };
  readonly hasEnded?: boolean;
};

/** Remounts the log view when the URL changes, because the URL holds the filter. */
export function Logs(props: LogsProps): VNode {
  const [navigationCount, setNavigationCount] = useState(0);
  useLayoutEffect(() => {
    const countNavigation = (): void => setNavigationCount((count) => count + 1);
    addEventListener("hashchange", countNavigation);
    return () => removeEventListener("hashchange", countNavigation);
  }, []);
  return <FilteredLogs key={navigationCount} {...props} />;
}

function FilteredLogs({ resource, id, scope, hasEnded = false }: LogsProps): VNode {
  const [filterFields, filter] = useLogFilter();
  const request = { resource, query: { ref: id, ...scope, ...toLogQuery(filter) } };
  const isLive = !hasEnded && filter.until === undefined;
  return (
    <>
      <div class="row tools">{filterFields}</div>
      <LogView key={JSON.stringify(request)} request={request} isLive={isLive} />
    </>
  );
}

/** The lines that stay on the page while the user reads, or loads earlier ones. */
type PausedView = {
  readonly lines: readonly LogLine[];
  readonly notes?: readonly LogNote[];
  readonly isAtStart?: boolean;
};

function LogView({ request, isLive }: { readonly request: LogRequest; readonly isLive: boolean }): VNode {
  const state = useLogs(request, isLive);
  const [pausedView, setPausedView] = useState<PausedView>();
  const [downloadFailure, setDownloadFailure] = useState<Failure>();
  const earlierLinesRequest = useSubmission();
  const { lines } = pausedView ?? state;
  const pauseView = (): void => setPausedView((previous) => previous ?? { lines });
  const { container, handleScroll, saveScrollAnchor } = useLogScroll(
    lines,
    pausedView !== undefined,
    () => isLive && pauseView(),
  );
  const loadEarlier = async (): Promise<void> => {
    pauseView();
    const page = await readEarlier(request, lines[0]?.at ?? "");
    saveScrollAnchor();
    const allLines = [...page.lines, ...lines].slice(0, MAX_PAUSED_LINES);
    setPausedView({ lines: allLines, notes: page.notes, isAtStart: page.lines.length < PAGE_LINES });
  };
  const hasEarlier = lines.length >= PAGE_LINES && pausedView?.isAtStart !== true;
  return (
    <>
      <div class="row tools">
        <button disabled={!hasEarlier} onClick={() => earlierLinesRequest.submit(loadEarlier)}>
          {earlierLinesRequest.isBusy ? "Loading…" : "Earlier lines"}
        </button>
        {pausedView === undefined && isLive && <button onClick={pauseView}>Stop following</button>}
        {pausedView !== undefined && (
          <button class="main" onClick={() => setPausedView(undefined)}>
            {isLive ? "Follow" : "Last lines"}
          </button>
        )}
        <DownloadButton request={request} onFailure={setDownloadFailure} />
        <span class="dim">
          {describeState({ ...state, lines }, hasEarlier, isLive && pausedView === undefined, isLive)}
        </span>
      </div>
      {/* The page's own notice already explains a lost connection. */}
      <FailureNotice
        failure={
          downloadFailure ?? earlierLinesRequest.failure ?? (connectionErrorStore.value ? undefined : state.failure)
        }
      />
      <Notes notes={[...state.notes, ...(pausedView?.notes ?? [])]} />
      <div
        ref={container}
        class="screen logs"
        role="log"
        aria-live="off"
        aria-label="Logs"
        tabIndex={0}
        onScroll={(event) => handleScroll(event.currentTarget)}
      >
        {state.isLoaded && lines.length === 0 && describeEmptyLog(request, state.notes, isLive)}
        {lines.map(renderLineCached)}
      </div>
    </>
  );
}

function describeState(state: LogState, hasEarlier: boolean, isFollowing: boolean, isLive: boolean): string {
  if (!state.isLoaded) return state.failure === undefined ? "Reading the logs on the nodes…" : "";
  const count = `${pluralize(state.lines.length, "line")}${hasEarlier ? " shown" : ""}`;
  if (!isLive) return count;
  return `${count}, ${isFollowing && state.failure === undefined ? "live" : "stopped"}`;
}

function describeEmptyLog(
  { query: { grep, since, until } }: LogRequest,
  notes: readonly LogNote[],
  isLive: boolean,
): string {
  const missingNodes = [...new Set(notes.flatMap(({ node }) => node ?? []))];
  if (missingNodes.length > 0)
    return `No lines to show. Lines on ${missingNodes.join(", ")} cannot be read now: see above.`;
  const isFiltered = (grep ?? since ?? until) !== undefined;
  return `${isFiltered ? "No line matches." : "No output is kept."}${isLive ? " New lines appear here." : ""}`;
}

function Notes({ notes }: { readonly notes: readonly LogNote[] }): VNode | null {
  if (notes.length === 0) return null;
  return (
    <div class="notice warn">
      {[...new Set(notes.map(({ message }) => message))].map((message) => (
        <p>{message}</p>
      ))}
    </div>
  );
}

type LogScroll = {
  readonly container: RefObject<HTMLDivElement | null>;
  readonly handleScroll: (element: HTMLElement) => void;
  /** Call this before adding earlier lines. The line that was first then stays in view, below the added lines. */
  readonly saveScrollAnchor: () => void;
};

/** Keeps the end of the log in view unless `isPaused`. Calls `onScrollUp` when the user scrolls up from the end. */
function useLogScroll(lines: readonly LogLine[], isPaused: boolean, onScrollUp: () => unknown): LogScroll {
  const container = useRef<HTMLDivElement>(null);
  const lastScrollTop = useRef(0);
  const anchor = useRef<Element | null | undefined>(undefined);
  useLayoutEffect(() => {
    const element = container.current;
    if (element === null) return;
    if (!isPaused) element.scrollTop = element.scrollHeight;
    else if (anchor.current) {
      const offset = anchor.current.getBoundingClientRect().top - element.getBoundingClientRect().top;
      element.scrollTop += offset - element.clientHeight / 2;
    }
    anchor.current = undefined;
    lastScrollTop.current = element.scrollTop;
  }, [lines, isPaused]);
  return {
    container,
    handleScroll: ({ scrollTop, scrollHeight, clientHeight }) => {
      if (scrollTop < lastScrollTop.current && scrollHeight - scrollTop - clientHeight > FOLLOW_THRESHOLD_PIXELS)
        onScrollUp();
    },
    saveScrollAnchor: () => void (anchor.current = container.current?.firstElementChild),
  };
}

/** Each line is rendered once, so that Preact skips the lines that it has already seen. */
const renderedLines = new WeakMap<LogLine, VNode>();
let lastKey = 0;

function renderLineCached(line: LogLine): VNode {
  const view = renderedLines.get(line) ?? renderLine(line);
  renderedLines.set(line, view);
  return view;
}

function renderLine(line: LogLine): VNode {
  const { task, taskId = "", at, text } = line;
  const truncated =
    text.length > MAX_LINE_CHARS ? `${text.slice(0, MAX_LINE_CHARS)}… (${text.length} characters)` : text;
  const parts = Anser.ansiToJson(truncated, { use_classes: true, remove_empty: true });
  const sourceTask = clusterStore.value?.tasks.get(taskId);
  return (
    <div key={++lastKey}>
      <time title={at}>{formatTime(Date.parse(at) || 0)}</time>{" "}
      {sourceTask === undefined ? (
        <span class="blue">{sourceOf(line)}</span>
      ) : (
        <a href={href("tasks", taskId, "logs")} tabIndex={-1}>
          {sourceOf(line)}
        </a>
      )}{" "}
      {sourceTask && canOpenShell(sourceTask) && (
        <a class="prompt" href={href("tasks", taskId, "shell")} title={`Shell in ${task}`} tabIndex={-1} />
      )}
      {parts.map(({ content, fg }) =>
        fg ? <span class={fg.replace(/^ansi-(bright-)?/, "")}>{content}</span> : content,
      )}
    </div>
  );
}

/** Formats a time of day. Adds the date unless the date is today. */
function formatTime(atMs: number): string {
  const isToday = new Date(atMs).toDateString() === new Date(nowMs()).toDateString();
  return `${isToday ? "" : `${DAY_FORMAT.format(atMs)} `}${TIME_FORMAT.format(atMs)}`;
}
