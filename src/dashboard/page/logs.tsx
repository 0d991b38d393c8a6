// Shows the live logs of a service, task or job run, merged by time. ANSI colours become CSS classes; log text is never
// interpreted as HTML.

import Anser from "anser";
import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { LogLine, LogNote, TaskView } from "../../contract/tasks.ts";
import { clusterStore, hasShell, useStream } from "./live.ts";
import { pluralize, FailureNotice, href, useFilter } from "./components.tsx";
import type { StreamEvent } from "./socket.ts";

const TAIL_LINES = 200;
const MAX_LINES = 2_000;
const MAX_LINE_CHARS = 4_000;
/** The log stops auto-scrolling when the user scrolls more than this many pixels up from the end. */
const FOLLOW_THRESHOLD_PIXELS = 40;
const TIME_FORMAT = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });

/** `view` is created once per line, so that Preact skips lines that it has already rendered. */
type Line = { readonly atMs: number; readonly text: string; readonly view: VNode };
type LogsProps = {
  readonly resource: "services" | "tasks" | "jobs";
  readonly id: string;
  readonly run?: number;
  readonly hasEnded?: boolean;
};

let lastKey = 0;

export function Logs({ resource: of, id, run, hasEnded = false }: LogsProps): VNode {
  const input = { ref: id, follow: true, tail: TAIL_LINES, ...(run === undefined ? {} : { run }) };
  const { items, failure } = useStream(`GET /v1/${of}/{ref}/logs`, input, appendLines);
  const [filterInput, matchesFilter] = useFilter("Filter lines");
  const [frozenLines, setFrozenLines] = useState<readonly Line[]>();
  const container = useRef<HTMLDivElement>(null);
  const lastScrollTop = useRef(0);
  const visibleLines = (frozenLines ?? items).filter(({ text }) => matchesFilter(text));
  useLayoutEffect(() => {
    if (frozenLines !== undefined || container.current === null) return;
    container.current.scrollTop = container.current.scrollHeight;
    lastScrollTop.current = container.current.scrollTop;
  }, [items, frozenLines, visibleLines.length]);
  const handleScroll = ({ scrollTop, scrollHeight, clientHeight }: HTMLElement): void => {
    if (scrollTop < lastScrollTop.current && scrollHeight - scrollTop - clientHeight > FOLLOW_THRESHOLD_PIXELS)
      setFrozenLines(frozenLines ?? items);
  };
  return (
    <>
      <div class="row tools">
        {filterInput}
        <button
          class={frozenLines === undefined ? "" : "main"}
          onClick={() => setFrozenLines(frozenLines === undefined ? items : undefined)}
        >
          {frozenLines === undefined ? "Stop following" : "Follow"}
        </button>
        <span class="dim">
          {pluralize(visibleLines.length, "line")},{" "}
          {hasEnded ? "ended" : frozenLines === undefined && failure === undefined ? "live" : "stopped"}
        </span>
      </div>
      <FailureNotice failure={failure} />
      <div
        ref={container}
        class="screen logs"
        role="log"
        aria-live="off"
        aria-label="Logs"
        tabIndex={0}
        onScroll={(event) => handleScroll(event.currentTarget)}
      >
        {items.length === 0 && (hasEnded ? "No output." : "No output yet. New lines appear here.")}
        {visibleLines.map(({ view }) => view)}
      </div>
    </>
  );
}

function appendLines(
  previousLines: readonly Line[],
  events: readonly StreamEvent[],
  skippedCount: number,
): readonly Line[] {
  const tasks = new Map(
    [...(clusterStore.value?.tasks.values() ?? [])].map((task) => [`${task.name} ${task.node}`, task]),
  );
  const dataOf = (kind: string): readonly unknown[] =>
    events.filter(({ event }) => event === kind).map(({ data }) => data);
  const newLines = (dataOf("log") as readonly LogLine[]).map((line) => ({ line, atMs: Date.parse(line.at) || 0 }));
  const lines = newestLines([
    ...previousLines,
    ...newestLines(newLines).map(({ line, atMs }) => renderLine(line, atMs, tasks)),
  ]);
  const notes = (dataOf("note") as readonly LogNote[]).map(({ message }) => message);
  if (skippedCount > 0) notes.push(`${skippedCount} lines came too fast and are left out`);
  const atMs = lines.at(-1)?.atMs ?? 0;
  return [
    ...lines,
    ...notes.map((text) => ({
      atMs,
      text,
      view: (
        <div key={++lastKey} class="yellow">
          davit: {text}
        </div>
      ),
    })),
  ];
}

function newestLines<Timed extends { readonly atMs: number }>(lines: readonly Timed[]): readonly Timed[] {
  return lines.toSorted((a, b) => a.atMs - b.atMs).slice(-MAX_LINES);
}

function renderLine({ task, node, at, text }: LogLine, atMs: number, tasks: ReadonlyMap<string, TaskView>): Line {
  const truncated =
    text.length > MAX_LINE_CHARS ? `${text.slice(0, MAX_LINE_CHARS)}… (${text.length} characters)` : text;
  const parts = Anser.ansiToJson(truncated, { use_classes: true, remove_empty: true });
  const source = `${task} ${node}`;
  const sourceTask = tasks.get(source);
  const view = (
    <div key={++lastKey}>
      <time title={at}>{TIME_FORMAT.format(atMs)}</time>{" "}
      {sourceTask === undefined ? (
        <span class="blue">{source}</span>
      ) : (
        <a href={href("tasks", sourceTask.id, "logs")} tabIndex={-1}>
          {source}
        </a>
      )}{" "}
      {sourceTask && hasShell(sourceTask) && (
        <a class="prompt" href={href("tasks", sourceTask.id, "shell")} title={`Shell in ${task}`} tabIndex={-1} />
      )}
      {parts.map(({ content, fg }) =>
        fg ? <span class={fg.replace(/^ansi-(bright-)?/, "")}>{content}</span> : content,
      )}
    </div>
  );
  return { atMs, text: `${source} ${parts.map(({ content }) => content).join("")}`, view };
}
