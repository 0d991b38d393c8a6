// The surface of the API's client. Types only.

import type { Answer, Api, Input, JsonRoute } from "../contract/api.ts";
import type { JoinProgress, JoinRequest, NodeUpgradeRequest, NodeView } from "../contract/nodes.ts";
import type { EventView, ProgressView } from "../contract/system.ts";
import type { LogMessage } from "../contract/tasks.ts";
import type { VolumeView } from "../contract/volumes.ts";
import type { ExecQuery, ExecStream } from "./exec.ts";
import type { ServerEvent } from "./sse.ts";

export type LogQuery = {
  readonly follow?: boolean;
  readonly tail?: number;
  readonly since?: string;
};
/** Only if the record is still at this index; else `out_of_sequence`. */
export type IfMatch = { readonly ifMatch?: number };

/** `input` may be left out where nothing of it is needed. */
type Arguments<R extends JsonRoute> =
  Readonly<Record<never, never>> extends Input<R>
    ? [input?: Input<R>, options?: IfMatch]
    : [input: Input<R>, options?: IfMatch];

/**
 * Asks an endpoint by its route: `client("GET /v1/services/{ref}", { ref: "shop_web" })`. Every call rejects with DavitError: the server's own, or
 * `unavailable`/`timeout` when it does not answer. Names, ids and unique prefixes are all right as `ref`.
 */
export type Ask = <R extends JsonRoute>(route: R, ...rest: Arguments<R>) => Promise<Answer<R>>;

/** What is no single JSON answer has a method of its own. */
export interface DavitClient extends Ask {
  openapi(): Promise<Readonly<Record<string, unknown>>>;
  /** A tar.gz archive of all that a coordinator needs to start. */
  backup(): Promise<Uint8Array>;
  join(request: JoinRequest, onProgress: (progress: JoinProgress) => void, signal?: AbortSignal): Promise<NodeView>;
  /** Brings a node's agent to the coordinator's version. */
  upgradeNode(
    ref: string,
    request: NodeUpgradeRequest,
    onProgress: (progress: JoinProgress) => void,
    signal?: AbortSignal,
  ): Promise<NodeView>;
  removeNode(
    ref: string,
    options: { readonly force?: boolean; readonly volumes?: boolean },
    onProgress: (progress: JoinProgress) => void,
    signal?: AbortSignal,
  ): Promise<void>;
  /** The data of a volume as a tar archive; throws when it is cut off. */
  exportVolume(ref: string, query: { readonly node?: string }): AsyncIterable<Uint8Array>;
  /** Resolves when all of the archive has arrived; the volume's `transfer` is there until it is in place. */
  importVolume(
    ref: string,
    query: { readonly node?: string; readonly allowEmpty?: boolean },
    archive: AsyncIterable<Uint8Array>,
  ): Promise<VolumeView>;
  /** Sends a layer or configuration from `offset` on. `sizeBytes` and `offset` count uncompressed bytes. */
  uploadBlob(
    blob: { readonly digest: string; readonly sizeBytes: number; readonly offset: number },
    gzipped: AsyncIterable<Uint8Array>,
  ): Promise<void>;
  serviceLogs(ref: string, query?: LogQuery, signal?: AbortSignal): AsyncIterable<LogMessage>;
  /** Of one run, by its number; of the newest unless told. */
  jobLogs(ref: string, query?: LogQuery & { readonly run?: number }, signal?: AbortSignal): AsyncIterable<LogMessage>;
  accessLog(ref: string, query?: LogQuery, signal?: AbortSignal): AsyncIterable<LogMessage>;
  taskLogs(ref: string, query?: LogQuery, signal?: AbortSignal): AsyncIterable<LogMessage>;
  /** The events of any stream as they are, for passing them on. */
  follow<R extends keyof Api & `GET ${string}`>(
    route: R,
    input: Input<R>,
    signal?: AbortSignal,
  ): AsyncIterable<ServerEvent>;
  exec(ref: string, query: ExecQuery): Promise<ExecStream>;
  /** The progress of services (ids; a removed service is still followed by its id) on each change; ends when all are done. */
  progress(
    serviceIds: readonly string[],
    options?: { readonly waitMonitor?: boolean },
    signal?: AbortSignal,
  ): AsyncIterable<readonly ProgressView[]>;
  /**
   * Events from now on, or after `since`; with `past` all that are kept, to an end. `type` is a prefix such as "task." With `reconnect` it
   * goes on after a broken connection where it was.
   */
  events(
    options?: { readonly since?: number; readonly past?: true; readonly type?: string; readonly reconnect?: boolean },
    signal?: AbortSignal,
  ): AsyncIterable<EventView>;
}
