// Handles `docker events`. davit's events about services, nodes, networks, secrets and configs are mapped to Swarm's
// actions create, update and remove. davit's text for the event is in the attribute `message`.

import type { EventView } from "#contract/cluster/system.ts";
import { NANOSECONDS_PER_MS } from "./conventions.ts";
import { applyFilters, type FilterRules, parseFilters } from "./filters.ts";
import { type Handlers, streamed, timeOf } from "./handler.ts";
import { quote, unsupported } from "./shapes.ts";

const TYPES = ["service", "node", "network", "secret", "config"];

const FILTERS: FilterRules<EventView> = {
  type: ({ subject }, value) => subject.kind === value,
  event: (event, value) => actionOf(event) === value,
  scope: (_event, value) => value === "swarm",
  ...Object.fromEntries(
    TYPES.map((type) => [
      type,
      ({ subject }: EventView, value: string) => subject.kind === type && [subject.id, subject.name].includes(value),
    ]),
  ),
};

export const EVENT_HANDLERS: Handlers = {
  "GET /events": async ({ client, query, nowMs, setTimer }) => {
    const filters = parseFilters(query, Object.keys(FILTERS));
    const otherType = filters.get("type")?.find((type) => !TYPES.includes(type));
    if (otherType !== undefined)
      throw unsupported(
        `events of the type ${quote(otherType)}`,
        "`davit events` shows the events of tasks and volumes",
      );
    const [sinceMs, untilMs = Infinity] = [timeOf(query, "since"), timeOf(query, "until")];
    // A wrong token or a coordinator that is down must be an error, not an empty stream.
    await client("GET /v1/version");
    const isPast = untilMs <= nowMs();
    const since = sinceMs === undefined ? {} : { since: new Date(sinceMs).toISOString() };
    return streamed("application/json", async function* (signal) {
      const end = new AbortController();
      const cancelTimer =
        isPast || untilMs - nowMs() > MAX_TIMER_MS ? undefined : setTimer(untilMs - nowMs(), () => end.abort());
      // The client waits for the response's headers, which are sent with the first bytes.
      yield Buffer.from("\n");
      try {
        const options = isPast ? { ...since, past: true as const } : { ...since, reconnect: true };
        for await (const event of client.events(options, AbortSignal.any([signal, end.signal]))) {
          if (Date.parse(event.at) > untilMs) return;
          if (TYPES.includes(event.subject.kind) && applyFilters([event], filters, FILTERS).length > 0)
            yield Buffer.from(`${JSON.stringify(toSwarmEvent(event))}\n`);
        }
      } finally {
        cancelTimer?.();
      }
    });
  },
};

/** The longest delay that `setTimeout` supports. A timer with a longer delay would fire at once. */
const MAX_TIMER_MS = 2 ** 31 - 1;

function actionOf({ type, subject }: EventView): string {
  if (type === `${subject.kind}.created` || type === "node.joined") return "create";
  return type === `${subject.kind}.removed` ? "remove" : "update";
}

function toSwarmEvent(event: EventView): object {
  const { subject, message } = event;
  const atMs = Date.parse(event.at);
  return {
    Type: subject.kind,
    Action: actionOf(event),
    Actor: { ID: subject.id, Attributes: { name: subject.name, message } },
    scope: "swarm",
    time: Math.floor(atMs / 1_000),
    timeNano: atMs * NANOSECONDS_PER_MS,
  };
}
