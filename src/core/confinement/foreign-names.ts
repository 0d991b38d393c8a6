// Records in an event which objects of other stacks its message names. The event outlives them, and a confined token
// must not learn their names after they are gone either. Pure.

import type { EventDraft } from "../model/records.ts";
import type { State } from "../model/world.ts";
import { namesIn } from "./hidden-texts.ts";

/** The key in an event's `data`. Its value is a list of names, separated by spaces. */
const KEY = "foreignNames";

/** `events` must have their `stack`. `state` is the state before their commit. */
export function withForeignNames(state: State, events: readonly EventDraft[]): readonly EventDraft[] {
  let objectsByName: ReadonlyMap<string, readonly { readonly name: string; readonly stack?: string }[]> | undefined;
  return events.map((event) => {
    const names = new Set(event.stack === undefined ? [] : namesIn(event.message));
    names.delete(event.subject.name);
    if (names.size === 0) return event;
    objectsByName ??= Map.groupBy(
      [state.service, state.volume, state.network, state.secret].flatMap((all) => [...all.values()]),
      ({ name }) => name,
    );
    const foreign = [...names]
      .flatMap((name) => objectsByName?.get(name) ?? [])
      .filter(({ stack }) => stack !== event.stack);
    if (foreign.length === 0) return event;
    return { ...event, data: { ...event.data, [KEY]: foreign.map(({ name }) => name).join(" ") } };
  });
}

/** Takes the recorded names out of the event. */
export function splitForeignNames<Event extends EventDraft>(event: Event): readonly [Event, readonly string[]] {
  const { [KEY]: names, ...data } = event.data ?? {};
  return names === undefined ? [event, []] : [{ ...event, data }, String(names).split(" ")];
}
