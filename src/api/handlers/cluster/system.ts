// Handles the API endpoints about the coordinator itself: health, version, backup, audit log, events, and the progress
// stream that CLI commands wait on.

import { confinementOfScopes } from "#auth/roles.ts";
import type { AuditView, EventView, ProgressView, VersionView } from "#contract/cluster/system.ts";
import type * as contract from "#contract/cluster/system.ts";
import { parseDurationMs } from "#core/base/duration.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { isId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import type { AuditEntry, DavitEvent } from "#core/model/records.ts";
import { findCluster } from "#core/model/world.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import packageJson from "../../../../package.json" with { type: "json" };
import type { EventPage } from "../../backend/backend.ts";
import { type Handlers, writeAuditEntry } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { problemResponse } from "../../server/errors.ts";
import { waitForAbort, type EventSink, eventStream } from "../../server/event-stream.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { progressView } from "../../views/services/progress.ts";
import { RoutePropagation } from "../../views/services/route-propagation.ts";
import { isSwitchMonitored } from "../../views/services/update-notes.ts";

/** Number of past events that are read at once while a client catches up. */
const EVENT_PAGE_SIZE = 500;
const ISO_TIME_PATTERN = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;
const MAX_AUDIT_ENTRIES = 1_000;
/**
 * Throttle interval for progress updates: changes within this time are sent together. A user notices no delay, and
 * thirty starting tasks cause only one evaluation.
 */
const PROGRESS_THROTTLE_MS = 100;
/** Interval for polling progress. Polling is needed because the grace period below expires without any state change. */
const PROGRESS_POLL_INTERVAL_MS = 500;
/**
 * How long to wait before an unschedulable task counts as a failure. It may fit a moment later, for example when a node
 * returns or a port is released.
 */
const UNSCHEDULABLE_GRACE_MS = 3_000;

function versionView({ backend, options }: ApiDependencies, actor: Actor): VersionView {
  const token = backend.world().state.userToken.get(actor.id);
  const cluster = findCluster(backend.world().state);
  return {
    version: options.version ?? packageJson.version,
    protocol: PROTOCOL_VERSION,
    clusterId: cluster?.id ?? "",
    epoch: backend.epoch(),
    revision: backend.revision(),
    addressPool: cluster?.addressPool ?? "",
    caller: {
      name: actor.name,
      role: token?.role ?? "admin",
      ...optionalField("stack", token?.stack),
      ...optionalField("confined", token?.confined),
    },
  };
}

export function systemHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;

  return {
    "GET /v1/health": () => ({
      status: "ok",
      revision: backend.revision(),
      hasNodes: backend.world().state.node.size > 0,
    }),
    "GET /v1/version": ({ actor }) => versionView(deps, actor),
    "GET /v1/audit": async ({ query }) => (await readAudit(deps, query)).map(auditView),
    "GET /v1/backup": ({ actor }) => sendBackup(deps, actor),
    "GET /v1/recovery": async ({ actor }) => {
      await writeAuditEntry(deps, actor, "getRecovery", "cluster", "read the recovery key");
      return backend.recoveryInfo();
    },
    "GET /v1/events": async ({ query, actor, c }) => {
      rejectSinceWithLast(query);
      const lastEventId = Number(c.req.header("last-event-id") ?? Number.NaN);
      const sinceMs = typeof query.since === "string" ? parseStartTime(query.since, backend.nowMs()) : undefined;
      const sinceSeq = typeof query.since === "number" ? query.since : undefined;
      const requestedSince = Number.isSafeInteger(lastEventId) ? lastEventId : sinceSeq;
      const past = query.past ?? false;
      // Read one event, only to learn the oldest and newest sequence numbers in the log.
      const logBounds =
        requestedSince === undefined && sinceMs === undefined && !past && query.last === undefined
          ? undefined
          : await backend.events(requestedSince ?? 0, 1);
      // Without an explicit start, `last` selects the newest stored events, and `past` alone selects all of them. With
      // neither, `since` stays undefined, and only new events are sent.
      const since = requestedSince ?? (logBounds && (await seqBeforeLast(deps, actor, logBounds, query.last)));
      if (
        requestedSince !== undefined &&
        logBounds !== undefined &&
        (requestedSince + 1 < logBounds.oldestSeq || requestedSince > logBounds.newestSeq)
      ) {
        return problemResponse(
          new DavitError(
            "out_of_sequence",
            `events after ${since} are not available: the log has ${logBounds.oldestSeq} to ${logBounds.newestSeq}`,
            { hint: "read the current state, then follow new events" },
          ),
          410,
        );
      }
      const selection = { since, sinceMs, pastOnly: past, type: query.type };
      return eventStream(deps, actor, (sink) => sendEvents(deps, sink, selection));
    },
    "GET /v1/progress": ({ query, actor }) => {
      const ids = serviceIdsOf(deps, [query.service].flat());
      return eventStream(deps, actor, (sink) => sendProgress(deps, sink, ids, query.waitMonitor ?? false));
    },
  };
}

/** Throws `not_found` for an unknown name. An unknown ID is accepted, because clients also follow removed services. */
function serviceIdsOf({ backend }: ApiDependencies, refs: readonly string[]): readonly string[] {
  return [...new Set(refs.map((ref) => (isId(ref) ? ref : resolveService(backend.world().state, ref).id)))];
}

type StartQuery = { readonly since?: number; readonly last?: number };

/** Returns the sequence number after which the caller's newest `last` events begin. */
async function seqBeforeLast(
  { backend }: ApiDependencies,
  actor: Actor,
  { oldestSeq, newestSeq }: EventPage,
  last = Infinity,
): Promise<number> {
  if (last === Infinity) return 0;
  if (confinementOfScopes(actor.scopes) === undefined && newestSeq - last >= oldestSeq) return newestSeq - last;
  // A confined token sees only some of the events, and the older ones have gaps. So they must be read to be counted.
  const { events } = await backend.events(0, Number.MAX_SAFE_INTEGER);
  return events.at(-last - 1)?.seq ?? 0;
}

/** Converts a time with a zone, or a duration before now, to wall-clock milliseconds. Throws `invalid_input`. */
function parseStartTime(text: string, nowMs: number): number {
  const agoMs = parseDurationMs(text);
  const atMs = agoMs === undefined ? Date.parse(ISO_TIME_PATTERN.test(text) ? text : "") : nowMs - agoMs;
  if (!Number.isNaN(atMs)) return atMs;
  throw new DavitError("invalid_input", `invalid request: 'since' is not an event number, a time or a duration`, {
    hint: "write 42, 2026-01-31T12:00:00Z or 12h. In a URL, the + of a time zone is %2B",
  });
}

function rejectSinceWithLast({ since, last }: { readonly since?: number | string; readonly last?: number }): void {
  if (since === undefined || last === undefined) return;
  throw new DavitError("invalid_input", "invalid request: 'since' and 'last' cannot be used together", {
    hint: "leave out one of them",
  });
}

async function readAudit(
  { backend }: ApiDependencies,
  query: StartQuery & { readonly limit?: number },
): Promise<readonly AuditEntry[]> {
  rejectSinceWithLast(query);
  const limit = Math.min(query.limit ?? MAX_AUDIT_ENTRIES, MAX_AUDIT_ENTRIES);
  if (query.last === undefined) return await backend.audit(query.since ?? 0, limit);
  // Audit sequence numbers have gaps, so we cannot calculate the number at which the newest `query.last` entries begin.
  // Reading all entries is safe, because the store limits how many it keeps.
  return (await backend.audit(0, Number.MAX_SAFE_INTEGER)).slice(-query.last).slice(0, limit);
}

/**
 * Creates a backup and sends it. A failure to write the audit entry does not stop the download: the cause may be a full
 * disk, and then users need a backup most.
 */
async function sendBackup(deps: ApiDependencies, actor: Actor): Promise<Response> {
  const { bytes, manifest } = await deps.backend.backup();
  const message = `${bytes.length} bytes, up to revision ${manifest.revision}`;
  await writeAuditEntry(deps, actor, "getBackup", "cluster", message).catch((error: unknown) =>
    deps.options.log.error("cannot record the backup in the audit log", { actor: actor.name, reason: reasonOf(error) }),
  );
  const name = `davit-${manifest.createdAt.replaceAll(/[-:]|\.\d+/g, "")}.tar.gz`;
  return new Response(bytes as Uint8Array<ArrayBuffer>, {
    headers: {
      "content-type": "application/gzip",
      "content-disposition": `attachment; filename="${name}"`,
      "cache-control": "no-store",
    },
  });
}

type EventSelection = {
  /** The sequence number after which to start. If undefined, only new events are sent. */
  readonly since: number | undefined;
  /** Events before this time are skipped. */
  readonly sinceMs: number | undefined;
  readonly pastOnly: boolean;
  readonly type: string | undefined;
};

/**
 * Sends past events, then new events as they occur, without gaps or duplicates. With `pastOnly`, the stream ends after
 * the past events.
 */
async function sendEvents(
  { backend }: ApiDependencies,
  sink: EventSink,
  { since, sinceMs = -Infinity, pastOnly, type = "" }: EventSelection,
): Promise<void> {
  let lastSentSeq = since ?? -1;
  const send = (events: readonly DavitEvent[]): void => {
    for (const event of events) {
      if (event.seq <= lastSentSeq) continue;
      lastSentSeq = event.seq;
      if (event.atMs >= sinceMs && event.type.startsWith(type)) sink.send("event", eventView(event), event.seq);
    }
  };
  let pendingEvents: DavitEvent[] | undefined = since === undefined ? undefined : [];
  const unsubscribe = backend.onEvents((events) =>
    pendingEvents === undefined ? send(events) : void pendingEvents.push(...events),
  );
  try {
    while (pendingEvents !== undefined && !sink.signal.aborted) {
      const { events } = await backend.events(lastSentSeq, EVENT_PAGE_SIZE);
      send(events);
      if (events.length === EVENT_PAGE_SIZE) continue;
      send(pendingEvents);
      pendingEvents = undefined;
      if (pastOnly) return;
    }
    await waitForAbort(sink.signal);
  } finally {
    unsubscribe();
  }
}

/** Sends the progress of the services after each change, and polls in between. Ends when every service is done. */
async function sendProgress(
  { backend }: ApiDependencies,
  sink: EventSink,
  ids: readonly string[],
  waitMonitor: boolean,
): Promise<void> {
  const unschedulableSince = new Map<string, number>();
  const propagation = new RoutePropagation();
  let lastSentJson = "";
  const sendUpdate = (): boolean => {
    const nowMs = backend.nowMs();
    const [world, revision] = [backend.world(), backend.revision()];
    // `propagation` then adjusts the views of services whose new routes have not reached all nodes yet.
    const unadjustedViews = ids.map((id) =>
      applyGracePeriod(
        progressView(world, id, waitMonitor && !isSwitchMonitored(world.state, id, nowMs)),
        unschedulableSince,
        nowMs,
      ),
    );
    const views = propagation.apply({ world, revision, nowMs }, unadjustedViews);
    const text = JSON.stringify(views);
    if (text !== lastSentJson) sink.send("progress", views);
    lastSentJson = text;
    return views.every((view) => view.done);
  };
  const changed = createChangeSignal();
  const unsubscribe = backend.onChange(changed.raise);
  const disconnected = waitForAbort(sink.signal);
  try {
    while (!sink.signal.aborted) {
      if (sendUpdate()) {
        sink.send("end", {});
        return;
      }
      // No change notification fires when nodes apply routes, so poll faster while waiting for them.
      await Promise.race([
        changed.wait(propagation.isWaiting ? PROGRESS_THROTTLE_MS : PROGRESS_POLL_INTERVAL_MS),
        disconnected,
      ]);
      await sleep(PROGRESS_THROTTLE_MS);
    }
  } finally {
    unsubscribe();
  }
}

/**
 * Reports an unschedulable service as failed (`done`, but not `ok`) only after it has stayed unschedulable for the
 * grace period.
 */
function applyGracePeriod(view: ProgressView, unschedulableSince: Map<string, number>, nowMs: number): ProgressView {
  if (view.state !== "unplaceable") {
    unschedulableSince.delete(view.serviceId);
    return view;
  }
  const since = unschedulableSince.get(view.serviceId) ?? nowMs;
  unschedulableSince.set(view.serviceId, since);
  return view.done && nowMs - since < UNSCHEDULABLE_GRACE_MS ? { ...view, done: false } : view;
}

type ChangeSignal = { readonly raise: () => void; readonly wait: (timeoutMs: number) => Promise<void> };

/**
 * Creates a change flag. `wait` resolves when `raise` is called, or after the timeout. It resolves at once if `raise`
 * was called since the last wait.
 */
function createChangeSignal(): ChangeSignal {
  let isRaised = false;
  let wake: (() => void) | undefined;
  return {
    raise: () => {
      isRaised = true;
      wake?.();
    },
    wait: async (timeoutMs) => {
      if (!isRaised) {
        await new Promise<void>((resolve) => {
          const timer = setTimeout(resolve, timeoutMs);
          wake = () => {
            clearTimeout(timer);
            resolve();
          };
        });
      }
      wake = undefined;
      isRaised = false;
    },
  };
}

function sleep(delayMs: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, delayMs));
}

function eventView({ atMs, ...event }: DavitEvent): EventView {
  return { ...event, at: toIsoTime(atMs) };
}

function auditView({ atMs, firstAtMs, ...entry }: AuditEntry): AuditView {
  return {
    ...entry,
    at: toIsoTime(atMs),
    ...optionalField("firstAt", firstAtMs === undefined ? undefined : toIsoTime(firstAtMs)),
  };
}
