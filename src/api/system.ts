// Handles the API endpoints about the coordinator itself: health, version, backup, audit log, events, and the progress
// stream that CLI commands wait on.

import packageJson from "../../package.json" with { type: "json" };
import { DavitError, reasonOf } from "../core/model/errors.ts";
import type { AuditEntry, DavitEvent } from "../core/model/records.ts";
import type { AuditView, EventView, ProgressView } from "../contract/system.ts";
import { PROTOCOL_VERSION } from "../core/protocol/frames.ts";
import { type Handlers, note } from "./bind.ts";
import type { Actor } from "./context.ts";
import { problemResponse } from "./errors.ts";
import { aborted, type EventSink, eventStream } from "./event-stream.ts";
import type { Parts } from "./parts.ts";
import { RoutePropagation, progressView } from "./progress.ts";
import type * as contract from "../contract/system.ts";
import { iso, maybe } from "./time.ts";

/** Number of past events that are read at once while a client catches up. */
const EVENT_PAGE = 500;
const MAX_AUDIT = 1_000;
/**
 * Changes within this time are sent as one update. A user notices no delay, and thirty starting tasks cause only one
 * evaluation.
 */
const PROGRESS_PAUSE_MS = 100;
/** Progress is also polled, because the grace period below expires without any state change. */
const PROGRESS_LOOK_MS = 500;
/** An unschedulable task may find a node a moment later, for example when a node returns or a port is released. */
const UNPLACEABLE_GRACE_MS = 3_000;

export function systemHandlers(parts: Parts): Handlers<typeof contract> {
  const { backend, options } = parts;

  return {
    "GET /v1/health": () => ({ status: "ok", revision: backend.revision() }),
    "GET /v1/version": ({ actor }) => {
      const token = backend.world().state.userToken.get(actor.id);
      const [cluster] = backend.world().state.cluster.values();
      return {
        version: options.version ?? packageJson.version,
        protocol: PROTOCOL_VERSION,
        clusterId: cluster?.id ?? "",
        epoch: backend.epoch(),
        revision: backend.revision(),
        addressPool: cluster?.addressPool ?? "",
        caller: { name: actor.name, role: token?.role ?? "admin", ...maybe("stack", token?.stack) },
      };
    },
    "GET /v1/audit": async ({ query }) => (await readAudit(parts, query)).map(auditView),
    "GET /v1/backup": ({ actor }) => sendBackup(parts, actor),
    "GET /v1/recovery": async ({ actor }) => {
      await note(parts, actor, "getRecovery", "cluster", "read the recovery key");
      return backend.recovery();
    },
    "GET /v1/events": async ({ query, actor, c }) => {
      checkStart(query);
      const resumed = Number(c.req.header("last-event-id") ?? Number.NaN);
      const asked = Number.isSafeInteger(resumed) ? resumed : query.since;
      const past = query.past ?? false;
      const page =
        asked === undefined && !past && query.last === undefined ? undefined : await backend.events(asked ?? 0, 1);
      // Without an explicit start, begin at the oldest stored event, or at the last `last` events.
      const since =
        asked ??
        (page === undefined ? undefined : Math.max(0, page.oldestSeq - 1, page.newestSeq - (query.last ?? Infinity)));
      if (since !== undefined && page !== undefined && (since + 1 < page.oldestSeq || since > page.newestSeq)) {
        return problemResponse(
          new DavitError(
            "out_of_sequence",
            `events after ${since} are not available: the log has ${page.oldestSeq} to ${page.newestSeq}`,
            { wayOut: "read the current state, then follow new events" },
          ),
          410,
        );
      }
      return eventStream(parts, actor, (sink) => sendEvents(parts, sink, { since, past, type: query.type }));
    },
    "GET /v1/progress": ({ query, actor }) => {
      const ids = [...new Set(typeof query.service === "string" ? [query.service] : query.service)];
      return eventStream(parts, actor, (sink) => sendProgress(parts, sink, ids, query.waitMonitor ?? false));
    },
  };
}

type Start = { readonly since?: number; readonly last?: number };

function checkStart({ since, last }: Start): void {
  if (since === undefined || last === undefined) return;
  throw new DavitError("invalid_input", "invalid request: since and last both say where to begin", {
    wayOut: "leave out one of them",
  });
}

async function readAudit(
  { backend }: Parts,
  query: Start & { readonly limit?: number },
): Promise<readonly AuditEntry[]> {
  checkStart(query);
  const limit = Math.min(query.limit ?? MAX_AUDIT, MAX_AUDIT);
  if (query.last === undefined) return await backend.audit(query.since ?? 0, limit);
  // Audit sequence numbers have gaps, so the start of the last entries cannot be calculated. Reading all entries is
  // safe, because the store limits their number.
  return (await backend.audit(0, Number.MAX_SAFE_INTEGER)).slice(-query.last).slice(0, limit);
}

/** Sends a backup even if the audit entry cannot be written, because a full disk is a good reason to make a backup. */
async function sendBackup(parts: Parts, actor: Actor): Promise<Response> {
  const { bytes, manifest } = await parts.backend.backup();
  const message = `${bytes.length} bytes, up to revision ${manifest.revision}`;
  await note(parts, actor, "getBackup", "cluster", message).catch((error: unknown) =>
    parts.options.log.error("cannot write the backup to the audit log", { actor: actor.name, reason: reasonOf(error) }),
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

/**
 * Sends past events, then new events as they occur, without gaps or duplicates. With `past`, the stream ends after the
 * past events.
 */
async function sendEvents(
  { backend }: Parts,
  sink: EventSink,
  {
    since,
    past,
    type,
  }: { readonly since: number | undefined; readonly past: boolean; readonly type: string | undefined },
): Promise<void> {
  let sent = since ?? -1;
  const send = (events: readonly DavitEvent[]): void => {
    for (const event of events) {
      if (event.seq <= sent) continue;
      sent = event.seq;
      if (type === undefined || event.type.startsWith(type)) sink.send("event", eventView(event), event.seq);
    }
  };
  let live: DavitEvent[] | undefined = since === undefined ? undefined : [];
  const stop = backend.onEvents((events) => (live === undefined ? send(events) : void live.push(...events)));
  try {
    while (live !== undefined && !sink.signal.aborted) {
      const { events } = await backend.events(sent, EVENT_PAGE);
      send(events);
      if (events.length === EVENT_PAGE) continue;
      send(live);
      live = undefined;
      if (past) return;
    }
    await aborted(sink.signal);
  } finally {
    stop();
  }
}

/** Sends the progress of the services after each change, and polls in between. Ends when every service is done. */
async function sendProgress(
  { backend }: Parts,
  sink: EventSink,
  ids: readonly string[],
  waitMonitor: boolean,
): Promise<void> {
  const stuckSince = new Map<string, number>();
  const propagation = new RoutePropagation();
  let last = "";
  const look = (): boolean => {
    const nowMs = backend.nowMs();
    const [world, revision] = [backend.world(), backend.revision()];
    const reached = ids.map((id) => withGrace(progressView(world, id, waitMonitor), stuckSince, nowMs));
    const views = propagation.judge({ world, revision, nowMs }, reached);
    const text = JSON.stringify(views);
    if (text !== last) sink.send("progress", views);
    last = text;
    return views.every((view) => view.done);
  };
  const changed = createSignal();
  const stop = backend.onChange(changed.raise);
  const gone = aborted(sink.signal);
  try {
    while (!sink.signal.aborted) {
      if (look()) {
        sink.send("end", {});
        return;
      }
      // No change notification fires when nodes apply routes, so poll faster while waiting for them.
      await Promise.race([changed.wait(propagation.isWaiting ? PROGRESS_PAUSE_MS : PROGRESS_LOOK_MS), gone]);
      await pause(PROGRESS_PAUSE_MS);
    }
  } finally {
    stop();
  }
}

/** Treats an unschedulable service as done only after it has stayed unschedulable for the grace period. */
function withGrace(view: ProgressView, stuckSince: Map<string, number>, nowMs: number): ProgressView {
  if (view.state !== "unplaceable") {
    stuckSince.delete(view.serviceId);
    return view;
  }
  const since = stuckSince.get(view.serviceId) ?? nowMs;
  stuckSince.set(view.serviceId, since);
  return view.done && nowMs - since < UNPLACEABLE_GRACE_MS ? { ...view, done: false } : view;
}

type ChangeSignal = { readonly raise: () => void; readonly wait: (timeoutMs: number) => Promise<void> };

/** Creates a change flag. `wait` resolves once the flag has been raised since the last wait, or after the timeout. */
function createSignal(): ChangeSignal {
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

function pause(forMs: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, forMs));
}

function eventView({ atMs, ...event }: DavitEvent): EventView {
  return { ...event, at: iso(atMs) };
}

function auditView({ atMs, firstAtMs, ...entry }: AuditEntry): AuditView {
  return { ...entry, at: iso(atMs), ...maybe("firstAt", firstAtMs === undefined ? undefined : iso(firstAtMs)) };
}
