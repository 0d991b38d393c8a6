// Creates the events of commands and of the planner. Pure.

import type { EventDraft } from "./records.ts";

type EventSubject = Pick<EventDraft["subject"], "id" | "name">;

/** Creates an event. Its type starts with the kind of its subject, as in "volume.removed". */
export function eventOf(type: string, { id, name }: EventSubject, message: string): EventDraft {
  return { type, subject: { kind: type.slice(0, type.indexOf(".")), id, name }, message };
}

/** Creates an event whose message follows from its type, like "service shop_web updated: image web:v1 → web:v2". */
export function standardEvent(type: string, subject: EventSubject, detail = ""): EventDraft {
  const [kind, verb] = type.replaceAll("_", " ").split(".");
  return eventOf(type, subject, `${kind} ${subject.name} ${verb}${detail === "" ? "" : `: ${detail}`}`);
}
