// Shows the live logs of a service, task or job run, merged by time. ANSI colours become CSS classes; log text is never
// interpreted as HTML.

import Anser from "anser";
import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { LogLine, LogNote, TaskView } from "../../contract/tasks.ts";
import { clusterStore, hasShell, useStream } from "./live.ts";
import { count, Failed, href, useFilter } from "./parts.tsx";
import type { StreamEvent } from "./socket.ts";

const TAIL_LINES = 200;
const KEPT_LINES = 2_000;
const MAX_LINE_CHARS = 4_000;
/** Scrolling further up from the end than this stops following the log. */
const AT_END_PIXELS = 40;
const CLOCK = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });

/** `view` is created once per line, so that Preact skips lines that it has already rendered. */
type Line = { readonly atMs: number; readonly text: string; readonly view: VNode };
type LogsProps = {
  readonly of: "services" | "tasks" | "jobs";
  readonly id: string;
  readonly run?: number;
  readonly hasEnded?: boolean;
};

let lastKey = 0;

export function Logs({ of, id, run, hasEnded = false }: LogsProps): VNode {
  const input = { ref: id, follow: true, tail: TAIL_LINES, ...(run === undefined ? {} : { run }) };
  const { items, failure } = useStream(`GET /v1/${of}/{ref}/logs`, input, added);
  const [field, fits] = useFilter("Filter lines");
  const [held, hold] = useState<readonly Line[]>();
  const box = useRef<HTMLDivElement>(null);
  const lastTop = useRef(0);
  const shown = (held ?? items).filter(({ text }) => fits(text));
  useLayoutEffect(() => {
    if (held !== undefined || box.current === null) return;
    box.current.scrollTop = box.current.scrollHeight;
    lastTop.current = box.current.scrollTop;
  }, [items, held, shown.length]);
  const scrolled = ({ scrollTop, scrollHeight, clientHeight }: HTMLElement): void => {
    if (scrollTop < lastTop.current && scrollHeight - scrollTop - clientHeight > AT_END_PIXELS) hold(held ?? items);
  };
  return (
    <>
      <div class="row tools">
        {field}
        <button class={held === undefined ? "" : "main"} onClick={() => hold(held === undefined ? items : undefined)}>
          {held === undefined ? "Stop following" : "Follow"}
        </button>
        <span class="dim">
          {count(shown.length, "line")},{" "}
          {hasEnded ? "ended" : held === undefined && failure === undefined ? "live" : "stopped"}
        </span>
      </div>
      <Failed failure={failure} />
      <div
        ref={box}
        class="screen logs"
        role="log"
        aria-live="off"
        aria-label="Logs"
        tabIndex={0}
        onScroll={(event) => scrolled(event.currentTarget)}
      >
        {items.length === 0 && (hasEnded ? "No output." : "No output yet. New lines appear here.")}
        {shown.map(({ view }) => view)}
      </div>
    </>
  );
}

function added(before: readonly Line[], events: readonly StreamEvent[], skipped: number): readonly Line[] {
  const tasks = new Map(
    [...(clusterStore.value?.tasks.values() ?? [])].map((task) => [`${task.name} ${task.node}`, task]),
  );
  const dataOf = (kind: string): readonly unknown[] =>
    events.filter(({ event }) => event === kind).map(({ data }) => data);
  const fresh = (dataOf("log") as readonly LogLine[]).map((line) => ({ line, atMs: Date.parse(line.at) || 0 }));
  const lines = newest([...before, ...newest(fresh).map(({ line, atMs }) => lineOf(line, atMs, tasks))]);
  const notes = (dataOf("note") as readonly LogNote[]).map(({ message }) => message);
  if (skipped > 0) notes.push(`${skipped} lines came too fast and are left out`);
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

function newest<Timed extends { readonly atMs: number }>(lines: readonly Timed[]): readonly Timed[] {
  return lines.toSorted((a, b) => a.atMs - b.atMs).slice(-KEPT_LINES);
}

function lineOf({ task, node, at, text }: LogLine, atMs: number, tasks: ReadonlyMap<string, TaskView>): Line {
  const cut = text.length > MAX_LINE_CHARS ? `${text.slice(0, MAX_LINE_CHARS)}… (${text.length} characters)` : text;
  const parts = Anser.ansiToJson(cut, { use_classes: true, remove_empty: true });
  const source = `${task} ${node}`;
  const from = tasks.get(source);
  const view = (
    <div key={++lastKey}>
      <time title={at}>{CLOCK.format(atMs)}</time>{" "}
      {from === undefined ? (
        <span class="blue">{source}</span>
      ) : (
        <a href={href("tasks", from.id, "logs")} tabIndex={-1}>
          {source}
        </a>
      )}{" "}
      {from && hasShell(from) && (
        <a class="prompt" href={href("tasks", from.id, "shell")} title={`Shell in ${task}`} tabIndex={-1} />
      )}
      {parts.map(({ content, fg }) =>
        fg ? <span class={fg.replace(/^ansi-(bright-)?/, "")}>{content}</span> : content,
      )}
    </div>
  );
  return { atMs, text: `${source} ${parts.map(({ content }) => content).join("")}`, view };
}
