// Shows the search field and the time range of a log.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { parseUrlFilter, type LogFilter, toUrlQuery } from "../../model/log-lines.ts";
import { nowMs } from "../data/live.ts";

/** Each search makes the nodes read their logs, so a search starts only when the user stops typing. */
const TYPING_PAUSE_MS = 400;
const HOUR_MS = 3_600_000;
const ALL_TIME = "All that is kept";
const CUSTOM_RANGE = "From … to …";
const RANGES_MS: Readonly<Record<string, number>> = {
  "Last 15 minutes": HOUR_MS / 4,
  "Last hour": HOUR_MS,
  "Last 12 hours": 12 * HOUR_MS,
  "Last 24 hours": 24 * HOUR_MS,
  "Last 7 days": 7 * 24 * HOUR_MS,
};

/** Returns the form's fields, and the filter that they describe. The page's URL holds the filter. */
export function useLogFilter(): readonly [fields: VNode, filter: LogFilter] {
  const [draft, setDraft] = useState(() => parseUrlFilter(location.hash));
  const [filter, setFilter] = useState(draft);
  const [range, setRange] = useState((draft.since ?? draft.until) === undefined ? ALL_TIME : CUSTOM_RANGE);
  useEffect(() => {
    if (draft === filter) return undefined;
    const timer = setTimeout(() => {
      setFilter(draft);
      history.replaceState(null, "", location.hash.replace(/\?.*/, "") + toUrlQuery(draft));
    }, TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [draft]);
  const updateDraft = (fields: Partial<LogFilter>): void => setDraft((previous) => ({ ...previous, ...fields }));
  const chooseRange = (name: string): void => {
    const rangeMs = RANGES_MS[name];
    setRange(name);
    updateDraft({
      since: rangeMs === undefined ? undefined : new Date(nowMs() - rangeMs).toISOString(),
      until: undefined,
    });
  };
  const fields = (
    <>
      <input
        type="search"
        aria-label="Search the logs"
        placeholder="Search the logs"
        maxLength={500}
        value={draft.text}
        onInput={(event) => updateDraft({ text: event.currentTarget.value })}
      />
      <label class="inline">
        <input
          type="checkbox"
          checked={draft.isRegex}
          onChange={(event) => updateDraft({ isRegex: event.currentTarget.checked })}
        />
        Regular expression
      </label>
      <select aria-label="Time range" value={range} onChange={(event) => chooseRange(event.currentTarget.value)}>
        {[ALL_TIME, ...Object.keys(RANGES_MS), CUSTOM_RANGE].map((name) => (
          <option>{name}</option>
        ))}
      </select>
      {range === CUSTOM_RANGE && (
        <TimeField label="From" initial={draft.since} onChange={(since) => updateDraft({ since })} />
      )}
      {range === CUSTOM_RANGE && (
        <TimeField label="To" initial={draft.until} onChange={(until) => updateDraft({ until })} />
      )}
    </>
  );
  return [fields, filter];
}

type TimeFieldProps = {
  readonly label: string;
  readonly initial: string | undefined;
  readonly onChange: (time: string | undefined) => void;
};

/** An input for a time in the browser's time zone, which is also used to show the log lines. */
function TimeField({ label, initial, onChange }: TimeFieldProps): VNode {
  const [defaultValue] = useState(() => toLocalMinute(Date.parse(initial ?? "")));
  return (
    <label class="inline">
      {label}
      <input
        type="datetime-local"
        defaultValue={defaultValue}
        max="9999-12-31T23:59"
        onInput={({ currentTarget: { value } }) => onChange(value === "" ? undefined : new Date(value).toISOString())}
      />
    </label>
  );
}

function toLocalMinute(atMs: number): string {
  if (Number.isNaN(atMs)) return "";
  return new Date(atMs - new Date(atMs).getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}
