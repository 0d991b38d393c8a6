// Defines the interface of the API client. Types only.

import type { ResponseOf, Api, RouteInput, JsonRoute } from "#contract/api.ts";
import type { StandbyRequest } from "#contract/cluster/standby.ts";
import type { EventView, ProgressView } from "#contract/cluster/system.ts";
import type { JoinProgress, JoinRequest, NodeUpgradeRequest, NodeView } from "#contract/nodes/nodes.ts";
import type { LogMessage, LogQuery } from "#contract/services/tasks.ts";
import type { AcceptedRisk, VolumeView } from "#contract/volumes/volumes.ts";
import type { ExecQuery, ExecStream, OneOffQuery } from "./exec.ts";
import type { ServerEvent } from "./sse.ts";
import type { BackupWatcher } from "./update-backup.ts";

export type { LogQuery };

/**
 * With `ifMatch`, the change is applied only if the record's `index` field (its ETag) still has this value. Otherwise
 * the call fails with `out_of_sequence`.
 */
export type IfMatch = { readonly ifMatch?: number };

/** For a change that needs a backup of its stack first. By default the call waits for that. */
export type BackupOption = { readonly backup?: BackupWatcher | "skip" };

/** The IDs of the dangers to which the request agrees. */
export type ConsentOption = { readonly consent?: readonly string[] };

/** `input` is optional if the route has no required input. */
type Arguments<R extends JsonRoute> =
  Readonly<Record<never, never>> extends RouteInput<R>
    ? [input?: RouteInput<R>, options?: IfMatch & BackupOption & ConsentOption]
    : [input: RouteInput<R>, options?: IfMatch & BackupOption & ConsentOption];

/**
 * Calls an endpoint by its route: `client("GET /v1/services/{ref}", { ref: "shop_web" })`. A failed call rejects with
 * DavitError: the server's error, or `unavailable` or `timeout` if the server does not respond. `ref` may be a name, an
 * id or a unique id prefix.
 */
export type CallRoute = <R extends JsonRoute>(route: R, ...rest: Arguments<R>) => Promise<ResponseOf<R>>;

/** The API client. Endpoints that do not return a single JSON response have their own methods. */
export interface DavitClient extends CallRoute {
  openapi(): Promise<Readonly<Record<string, unknown>>>;
  /** Downloads a tar.gz archive with all files that a coordinator needs to start. */
  backup(): Promise<Uint8Array>;
  join(request: JoinRequest, onProgress: (progress: JoinProgress) => void, signal?: AbortSignal): Promise<NodeView>;
  /** Upgrades a node's agent to the coordinator's version. */
  upgradeNode(
    ref: string,
    request: NodeUpgradeRequest,
    onProgress: (progress: JoinProgress) => void,
    signal?: AbortSignal,
  ): Promise<NodeView>;
  removeNode(
    ref: string,
    options: ConsentOption & { readonly force?: boolean; readonly volumes?: boolean; readonly accept?: AcceptedRisk },
    onProgress: (progress: JoinProgress) => void,
    signal?: AbortSignal,
  ): Promise<void>;
  /** Resolves when the standby coordinator is installed. The standby pairs with the primary a little later. */
  addStandby(request: StandbyRequest, onProgress: (progress: JoinProgress) => void): Promise<NodeView>;
  removeStandby(ref: string, onProgress: (progress: JoinProgress) => void): Promise<NodeView>;
  /** Streams the data of a volume as a tar archive. Throws if the archive is truncated. */
  exportVolume(ref: string, query: { readonly node?: string }): AsyncIterable<Uint8Array>;
  /** Like `exportVolume`, for a stored image that the export of a stack lists. */
  exportStackImage(name: string, reference: string): AsyncIterable<Uint8Array>;
  /** All data of the stack. docs/export.md describes the entries of this archive. */
  exportStackData(name: string, attempt: number): AsyncIterable<Uint8Array>;
  /**
   * Resolves when the whole archive is uploaded. The volume's `transfer` field stays set until the data is in place.
   */
  importVolume(
    ref: string,
    query: {
      readonly node?: string;
      readonly allowEmpty?: boolean;
      readonly deletePrevious?: boolean;
      readonly size?: number;
    },
    archive: AsyncIterable<Uint8Array>,
  ): Promise<VolumeView>;
  /** Uploads an image layer or config, starting at `offset`. `sizeBytes` and `offset` count uncompressed bytes. */
  uploadBlob(
    blob: { readonly digest: string; readonly sizeBytes: number; readonly offset: number },
    gzipped: AsyncIterable<Uint8Array>,
  ): Promise<void>;
  /** Streams the logs of a stack, or of `services`: names or IDs, separated by commas. */
  logs(
    query: LogQuery & { readonly stack?: string; readonly services?: string },
    signal?: AbortSignal,
  ): AsyncIterable<LogMessage>;
  serviceLogs(ref: string, query?: LogQuery, signal?: AbortSignal): AsyncIterable<LogMessage>;
  /** Streams the logs of the job run with the number `run` (default: the newest run). */
  jobLogs(ref: string, query?: LogQuery & { readonly run?: number }, signal?: AbortSignal): AsyncIterable<LogMessage>;
  accessLog(ref: string, query?: LogQuery, signal?: AbortSignal): AsyncIterable<LogMessage>;
  taskLogs(ref: string, query?: LogQuery, signal?: AbortSignal): AsyncIterable<LogMessage>;
  /** Yields the raw events of any streaming endpoint, so that the caller can forward them. */
  streamRawEvents<R extends keyof Api & `GET ${string}`>(
    route: R,
    input: RouteInput<R>,
    signal?: AbortSignal,
  ): AsyncIterable<ServerEvent>;
  exec(ref: string, query: ExecQuery): Promise<ExecStream>;
  /**
   * Runs a one-off container of a service. The messages of the stream's errors start with `errorPrefix`. A request uses
   * its template up, so one that is repeated after a backup or with consent gets another from `sendTemplate`.
   */
  runOneOff(
    ref: string,
    query: OneOffQuery,
    errorPrefix: string,
    options?: BackupOption & ConsentOption & { readonly sendTemplate?: (() => Promise<string>) | undefined },
  ): Promise<ExecStream>;
  /** Streams a tar archive from a path in a task's container, or into a directory there. */
  copyFiles(
    ref: string,
    query: { readonly path: string; readonly direction: "download" | "upload" },
    errorPrefix: string,
  ): Promise<ExecStream>;
  /** Streams a tar archive from a path of a service's container, as a backup has it. Standard error names that backup. */
  readSnapshotFiles(
    ref: string,
    query: { readonly snapshot: string; readonly path: string; readonly index?: number | undefined },
    errorPrefix: string,
  ): Promise<ExecStream>;
  /** Opens a TCP connection to a port of a task's container. */
  connect(ref: string, port: number): Promise<ExecStream>;
  /**
   * Yields the progress of the services on each change, until all are done. It takes ids, so that removed services can
   * be followed too. With `waitMonitor`, it also waits for the monitoring period that follows an update.
   */
  watchProgress(
    serviceIds: readonly string[],
    options?: { readonly waitMonitor?: boolean },
    signal?: AbortSignal,
  ): AsyncIterable<readonly ProgressView[]>;
  /**
   * Yields new events, or the events after `since`: an event number, a time or a duration. With `past` it yields all
   * stored events and then ends. `type` is a prefix such as "task.". With `reconnect` it resumes after a broken
   * connection.
   */
  events(
    options?: {
      readonly since?: number | string;
      readonly past?: true;
      readonly type?: string;
      readonly reconnect?: boolean;
    },
    signal?: AbortSignal,
  ): AsyncIterable<EventView>;
}
