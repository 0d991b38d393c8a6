// Implements the client of the coordinator's API for the CLI and tests. JSON endpoints are called by route; streams
// have their own methods. This file imports only types from the API definition, so that CLI commands do not have to
// load its schemas.

import type { ResponseOf } from "#contract/api.ts";
import { CONSENT_HEADER } from "#contract/base/constants.ts";
import type { EventView, ProgressView } from "#contract/cluster/system.ts";
import type { JoinProgress, JoinResult, NodeView } from "#contract/nodes/nodes.ts";
import type { UpdateBackupView } from "#contract/services/data-rollbacks.ts";
import type { LogLine, LogMessage, LogNote } from "#contract/services/tasks.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import { validateTarStream } from "#core/volumes/tar-validation.ts";
import { combineLatest } from "./combine-streams.ts";
import { type ExecStream, commandParameters, openExec } from "./exec.ts";
import { createFailoverTransport } from "./failover.ts";
import { withRateLimitWait } from "./rate-limit.ts";
import { NoAnswerError, errorFromProblem } from "./response-errors.ts";
import { readEvents, type ServerEvent } from "./sse.ts";
import {
  type ApiRequest,
  type ClientOptions,
  type ClientTarget,
  createTransport,
  type Transport,
  NODE_TIMEOUT_MS,
} from "./transport.ts";
import type { CallRoute, DavitClient, LogQuery } from "./types.ts";
import { sendAfterBackup } from "./update-backup.ts";

/** Delays between attempts to reconnect to the event stream. The last delay repeats. */
const RECONNECT_DELAYS_MS: readonly number[] = [200, 1_000, 2_000, 5_000];

/**
 * Timeout for the first byte of a backup. The coordinator packs the database first, which takes seconds, or a minute on
 * a slow machine.
 */
const BACKUP_TIMEOUT_MS = 120_000;

/** Timeout for the first byte of a volume export. The node may have to read large or many files first. */
const EXPORT_TIMEOUT_MS = 60_000;

/**
 * Timeout for listing a volume's backups (snapshots). It is longer than the default, because the node queries another
 * machine and may have to install the backup tool `restic` first.
 */
const SNAPSHOTS_TIMEOUT_MS = 120_000;

/** Timeout for testing a notification channel. The coordinator waits for a receiver that may not answer. */
const CHANNEL_TEST_TIMEOUT_MS = 60_000;

/** Timeout for requests that resolve image tags. The coordinator waits up to 10 s for slow nodes and registries. */
const IMAGE_LOOKUP_TIMEOUT_MS = 30_000;

/** Timeout for adding an image. The coordinator copies the image's layers to its standby before it answers. */
const LAYER_COPY_TIMEOUT_MS = 110_000;

/** Timeout for listing the primary coordinator and its standby. Their agents get 60 s to hash a large binary. */
const MEMBERS_TIMEOUT_MS = 70_000;

/** Timeout for requests that delete data. The coordinator first lets the nodes measure it, for up to 10 s. */
const DELETION_TIMEOUT_MS = 30_000;

const TIMEOUT_MS_BY_ROUTE: ReadonlyMap<string, number> = new Map([
  ["PUT /v1/stacks/{name}", IMAGE_LOOKUP_TIMEOUT_MS],
  ["POST /v1/services", IMAGE_LOOKUP_TIMEOUT_MS],
  ["PUT /v1/services/{ref}", IMAGE_LOOKUP_TIMEOUT_MS],
  ["POST /v1/services/{ref}/update", IMAGE_LOOKUP_TIMEOUT_MS],
  ["POST /v1/services/{ref}/restart", IMAGE_LOOKUP_TIMEOUT_MS],
  ["POST /v1/volumes/{ref}/move", IMAGE_LOOKUP_TIMEOUT_MS],
  ["POST /v1/nodes/{ref}/check", NODE_TIMEOUT_MS],
  ["POST /v1/images", LAYER_COPY_TIMEOUT_MS],
  ["GET /v1/standby/members", MEMBERS_TIMEOUT_MS],
  ["GET /v1/image-checks", IMAGE_LOOKUP_TIMEOUT_MS],
  ["DELETE /v1/volumes/{ref}", DELETION_TIMEOUT_MS],
  ["DELETE /v1/volumes/{ref}/old-copies", DELETION_TIMEOUT_MS],
  ["GET /v1/volumes/{ref}/backups", SNAPSHOTS_TIMEOUT_MS],
  ["GET /v1/volumes/{ref}/snapshots", SNAPSHOTS_TIMEOUT_MS],
  ["POST /v1/volumes/{ref}/snapshots/search", SNAPSHOTS_TIMEOUT_MS],
  ["POST /v1/stacks/{name}/earlier-backups", SNAPSHOTS_TIMEOUT_MS],
  ["GET /v1/stacks/{name}/snapshots", SNAPSHOTS_TIMEOUT_MS],
  ["POST /v1/stacks/{name}/restore", SNAPSHOTS_TIMEOUT_MS],
  ["POST /v1/cluster-backup/preview", SNAPSHOTS_TIMEOUT_MS],
  ["PATCH /v1/cluster-backup", SNAPSHOTS_TIMEOUT_MS],
  ["POST /v1/volumes/{ref}/restore", SNAPSHOTS_TIMEOUT_MS],
  ["POST /v1/notification-channels/{name}/test", CHANNEL_TEST_TIMEOUT_MS],
]);

type Query = Readonly<Record<string, string | number | boolean | undefined>>;

/**
 * Creates a client for the coordinator at `target`, or for a primary and its standby at a list of targets. It opens no
 * connection before the first call.
 */
export function createClient(target: ClientTarget | readonly ClientTarget[], options: ClientOptions = {}): DavitClient {
  const transports = [target].flat().map((each) => createTransport(each, options));
  const waits = { nowMs: () => performance.now(), pause, onWait: options.onWait };
  const only = transports.length === 1 ? transports[0] : undefined;
  const transport = withRateLimitWait(only ?? createFailoverTransport(transports, waits), waits);
  const callRoute: CallRoute = (route, ...[input = {}, { ifMatch, backup, consent } = {}]) => {
    const { body, ...rest } = input as Readonly<Record<string, unknown>> & Query;
    const [method = "", pattern = ""] = route.split(" ");
    const headers = { ...(ifMatch !== undefined && { "if-match": `"${ifMatch}"` }), ...consentHeader(consent) };
    const timeoutMs = TIMEOUT_MS_BY_ROUTE.get(route);
    const timeout = timeoutMs === undefined ? {} : { timeoutMs };
    const request = {
      method: method as ApiRequest["method"],
      path: pathOf(pattern, rest),
      ...timeout,
      ...(route === "GET /v1/nodes/{ref}/state" && { waitsForNode: true as const }),
    };
    const send = (more: object): Promise<unknown> =>
      transport.json({ ...request, headers: { ...headers, ...more }, ...(body !== undefined && { body }) });
    const answer = method === "GET" ? send({}) : sendAfterBackup(send, backupReaderOf(transport), backup);
    return answer as Promise<ResponseOf<typeof route>>;
  };
  return Object.assign(callRoute, {
    ...streamMethods(transport),
    ...hostMethods(transport),
    ...containerMethods(transport),
  });
}

function consentHeader(ids: readonly string[] = []): Readonly<Record<string, string>> {
  return ids.length === 0 ? {} : { [CONSENT_HEADER]: ids.join(",") };
}

function backupReaderOf(transport: Transport): (name: string) => Promise<UpdateBackupView> {
  return (name) =>
    transport.json({
      method: "GET",
      path: pathOf("/v1/stacks/{name}/update-backup", { name }),
    }) as Promise<UpdateBackupView>;
}

/**
 * Fills the pattern's placeholders from `values` and puts the other values in the query string. True is written as 1;
 * false and undefined are omitted.
 */
function pathOf(pattern: string, values: Query = {}): string {
  const placeholderNames = new Set<string>();
  const path = pattern.replaceAll(/\{(\w+)\}/g, (_, name: string) => {
    placeholderNames.add(name);
    return encodeURIComponent(String(values[name]));
  });
  const entries = Object.entries(values).flatMap(([name, value]): [string, string][] =>
    placeholderNames.has(name) || value === undefined || value === false
      ? []
      : [[name, value === true ? "1" : String(value)]],
  );
  return entries.length === 0 ? path : `${path}?${new URLSearchParams(entries).toString()}`;
}

/** Builds the methods for long-running operations on hosts, which report progress step by step. */
function hostMethods(transport: Transport) {
  return {
    join: (request, onProgress, signal) =>
      runHostOperation(transport, { method: "POST", path: "/v1/nodes", body: request, signal }, onProgress),
    upgradeNode: (ref, request, onProgress, signal) => {
      const path = pathOf("/v1/nodes/{ref}/upgrade", { ref });
      return runHostOperation(transport, { method: "POST", path, body: request, signal }, onProgress);
    },
    removeNode: async (ref, { consent, ...options }, onProgress, signal) => {
      const path = pathOf("/v1/nodes/{ref}", { ref, ...options });
      const request = { path, signal, headers: consentHeader(consent), timeoutMs: DELETION_TIMEOUT_MS };
      await runHostOperation(transport, { method: "DELETE", ...request }, onProgress);
    },
    addStandby: (body, onProgress) =>
      runHostOperation(transport, { method: "POST", path: "/v1/standby", body }, onProgress),
    removeStandby: (ref, onProgress) =>
      runHostOperation(transport, { method: "DELETE", path: pathOf("/v1/standby/{ref}", { ref }) }, onProgress),
  } satisfies Partial<DavitClient>;
}

function containerMethods(transport: Transport) {
  return {
    exec: (ref, query) =>
      openExec(transport, pathOf("/v1/tasks/{ref}/exec", { ref, ...commandParameters(query) }), "exec"),
    runOneOff: (ref, query, errorPrefix, { backup, consent = [], sendTemplate } = {}) => {
      let sentCount = consent.length;
      const send = async (headers: Readonly<Record<string, string>>): Promise<ExecStream> => {
        const renewed = sentCount++ > 0 && sendTemplate !== undefined ? { template: await sendTemplate() } : {};
        const path = pathOf("/v1/services/{ref}/run", { ref, ...commandParameters({ ...query, ...renewed }) });
        return await openExec(transport, path, errorPrefix, { headers: { ...headers, ...consentHeader(consent) } });
      };
      return sendAfterBackup(send, backupReaderOf(transport), backup);
    },
    copyFiles: (ref, query, errorPrefix) =>
      openExec(transport, pathOf("/v1/tasks/{ref}/files", { ref, ...query }), errorPrefix),
    readSnapshotFiles: (ref, query, errorPrefix) => {
      const path = pathOf("/v1/services/{ref}/snapshot-files", { ref, ...query });
      return openExec(transport, path, errorPrefix, { timeoutMs: SNAPSHOTS_TIMEOUT_MS });
    },
    connect: (ref, port) => openExec(transport, pathOf("/v1/tasks/{ref}/connect", { ref, port }), `port ${port}`),
  } satisfies Partial<DavitClient>;
}

function streamMethods(transport: Transport) {
  const logsOf =
    (pattern: string) =>
    (ref: string, query: LogQuery = {}, signal?: AbortSignal): AsyncGenerator<LogMessage> =>
      streamLogs(transport, pathOf(pattern, { ref, ...query }), signal);
  return {
    openapi: () => transport.json({ method: "GET", path: "/v1/openapi.json" }) as Promise<Record<string, unknown>>,
    backup: () => transport.bytes({ method: "GET", path: "/v1/backup", timeoutMs: BACKUP_TIMEOUT_MS }),
    exportVolume: (ref, query) => streamArchive(transport, ref, pathOf("/v1/volumes/{ref}/data", { ref, ...query })),
    exportStackImage: (name, reference) =>
      streamArchive(transport, reference, pathOf("/v1/stacks/{name}/export/image", { name, reference })),
    exportStackData: (name, attempt) =>
      streamArchive(transport, name, pathOf("/v1/stacks/{name}/export/data", { name, attempt })),
    importVolume: (ref, query, archive) => {
      const path = pathOf("/v1/volumes/{ref}/data", { ref, ...query });
      return transport.json({ method: "PUT", path, archive }) as Promise<VolumeView>;
    },
    uploadBlob: async ({ digest, sizeBytes, offset }, archive) => {
      const path = pathOf("/v1/image-uploads/{digest}", { digest, size: sizeBytes, offset });
      await transport.json({ method: "PUT", path, archive, headers: { "content-encoding": "gzip" } });
    },
    logs: (query, signal) => streamLogs(transport, pathOf("/v1/logs", query), signal),
    serviceLogs: logsOf("/v1/services/{ref}/logs"),
    jobLogs: logsOf("/v1/jobs/{ref}/logs"),
    accessLog: logsOf("/v1/services/{ref}/access-log"),
    taskLogs: logsOf("/v1/tasks/{ref}/logs"),
    streamRawEvents: (route, input, signal) =>
      openEventStream(transport, { method: "GET", path: pathOf(route.slice("GET ".length), input), signal }),
    watchProgress: (serviceIds, options = {}, signal) =>
      streamProgress(transport, serviceIds, options.waitMonitor ?? false, signal),
    events: (options = {}, signal) => streamEvents(transport, options, signal),
  } satisfies Partial<DavitClient>;
}

async function* streamArchive(transport: Transport, ref: string, path: string): AsyncGenerator<Uint8Array> {
  const message = await transport.stream({ method: "GET", path, timeoutMs: EXPORT_TIMEOUT_MS });
  yield* validateTarStream(`export ${ref}`, message as AsyncIterable<Uint8Array>);
}

async function* openEventStream(transport: Transport, request: ApiRequest): AsyncGenerator<ServerEvent> {
  const message = await transport.stream({ ...request, headers: { accept: "text/event-stream", ...request.headers } });
  yield* readEvents(message, request.signal);
}

async function* streamLogs(
  transport: Transport,
  path: string,
  signal: AbortSignal | undefined,
): AsyncGenerator<LogMessage> {
  for await (const { event, data } of openEventStream(transport, { method: "GET", path, signal, waitsForNode: true })) {
    if (event === "log") yield { kind: "line", ...(data as LogLine) };
    else if (event === "note") yield { kind: "note", ...(data as LogNote) };
  }
}

/** This many IDs make a URL of 7 KiB. The coordinator accepts 16 KiB of headers, and many proxies only 8 KiB. */
const MAX_IDS_PER_REQUEST = 200;

async function* streamProgress(
  transport: Transport,
  ids: readonly string[],
  waitMonitor: boolean,
  signal: AbortSignal | undefined,
): AsyncGenerator<readonly ProgressView[]> {
  if (ids.length <= MAX_IDS_PER_REQUEST) return yield* streamProgressOfBatch(transport, ids, waitMonitor, signal);
  const finished = new AbortController();
  const ended = AbortSignal.any([finished.signal, ...(signal === undefined ? [] : [signal])]);
  const batches = Map.groupBy(new Set(ids), (_, index) => Math.floor(index / MAX_IDS_PER_REQUEST));
  try {
    yield* combineLatest(
      [...batches.values()].map((batch) => streamProgressOfBatch(transport, batch, waitMonitor, ended)),
    );
  } finally {
    finished.abort();
  }
}

async function* streamProgressOfBatch(
  transport: Transport,
  ids: readonly string[],
  waitMonitor: boolean,
  signal: AbortSignal | undefined,
): AsyncGenerator<readonly ProgressView[]> {
  if (ids.length === 0) return;
  const query = new URLSearchParams(ids.map((id): [string, string] => ["service", id]));
  if (waitMonitor) query.set("waitMonitor", "1");
  for await (const { event, data } of openEventStream(transport, {
    method: "GET",
    path: `/v1/progress?${query.toString()}`,
    signal,
  })) {
    if (event === "progress") yield data as readonly ProgressView[];
    else if (event === "end") return;
  }
  if (signal?.aborted !== true)
    throw new DavitError("unavailable", "the coordinator closed the connection too early", {
      hint: "changes that have already started will continue. See them with `davit service ls`",
    });
}

type EventOptions = Parameters<DavitClient["events"]>[0] & object;

async function* streamEvents(
  transport: Transport,
  options: EventOptions,
  signal: AbortSignal | undefined,
): AsyncGenerator<EventView> {
  const { type, past, reconnect = false } = options;
  let { since } = options;
  for (let failures = 0; !isAborted(signal); failures++) {
    try {
      for await (const { event, data } of openEventStream(transport, {
        method: "GET",
        path: pathOf("/v1/events", { since, past, type }),
        signal,
      })) {
        if (event !== "event") continue;
        const view = data as EventView;
        failures = 0;
        since = view.seq;
        yield view;
      }
      if (!reconnect) return;
    } catch (error) {
      const isTransient = error instanceof DavitError && (error.code === "unavailable" || error.code === "timeout");
      if (!reconnect || !isTransient) throw error;
    }
    await pause(RECONNECT_DELAYS_MS[Math.min(failures, RECONNECT_DELAYS_MS.length - 1)] ?? 0, signal);
  }
}

function isAborted(signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true;
}

function pause(delayMs: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    if (isAborted(signal)) return resolve();
    const timer = setTimeout(resolve, delayMs);
    signal?.addEventListener("abort", () => (clearTimeout(timer), resolve()), { once: true });
  });
}

/**
 * Runs a long operation on a host and reports its progress. Returns the resulting node, or throws the reported problem.
 */
async function runHostOperation(
  transport: Transport,
  request: ApiRequest,
  onProgress: (progress: JoinProgress) => void,
): Promise<NodeView> {
  for await (const { event, data } of openEventStream(transport, request)) {
    if (event === "progress") onProgress(data as JoinProgress);
    if (event !== "result") continue;
    const result = data as JoinResult;
    if ("problem" in result) throw errorFromProblem(result.problem);
    return result.node;
  }
  throw new NoAnswerError("unavailable", "the coordinator closed the connection before the result", {
    hint: "run the command again: it skips finished steps",
  });
}
