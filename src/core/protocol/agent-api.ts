// Defines the HTTP requests that the coordinator sends to agents. The client and the agent's server share these types,
// so a mismatch does not compile. Agents of earlier releases serve the same requests, so only add endpoints and
// optional fields, and never change existing ones.

import type { PeerMeasurement } from "../mesh/evaluate-peer.ts";
import type { NodeTrafficStats } from "../model/network/traffic-stats.ts";
import type { UsageReading } from "../model/nodes/usage-counters.ts";
import type { CurrentListener } from "../model/records.ts";
import type { DataHistory } from "../model/volumes/data-history.ts";
import type { DataPlace, FoundDatabase } from "../model/volumes/database-files.ts";
import type { PlaceFacts } from "../model/volumes/known-folder.ts";
import type {
  CheckImageRequest,
  PruneImagesResponse,
  OfferBlobsRequest,
  OfferBlobsResponse,
  OfferImageRequest,
  PutBlobQuery,
  PruneImagesRequest,
  PrepareImageRequest,
  CheckImageResponse,
  InspectImageRequest,
  InspectImageResponse,
  ResolveImageRequest,
  ResolveImageResponse,
  CheckLoginRequest,
  LoginCheck,
} from "./image-calls.ts";
import type { ListLogsRequest, ListLogsResponse, ReadLogsMessage, ReadLogsRequest } from "./log-calls.ts";
import type { CopyRequest } from "./task-streams.ts";
import type {
  ActivateRequest,
  ActivateResponse,
  AssignRoleRequest,
  ListVolumesResponse,
  CheckFilesRequest,
  CheckFilesResponse,
} from "./volume-store-calls.ts";

/** The permission scopes of tokens. Each endpoint requires one of them. */
export type AgentScope = "agent:logs" | "agent:exec" | "agent:observe" | "agent:host";

/** The value of the `upgrade` header for a connection that carries exec frames. */
export const EXEC_PROTOCOL = "davit-exec";

type Flag = "0" | "1";

/** `since` is an ISO 8601 time. */
export type LogQuery = { readonly follow: Flag; readonly tail?: string; readonly since?: string };

export type AgentLogLine = {
  readonly stream: "stdout" | "stderr";
  readonly at: string;
  readonly text: string;
  readonly attempt: number;
  /** The text is davit's, and says that lines are missing. */
  readonly isNote?: true;
};

export type ExecQuery = {
  /** A JSON array. */
  readonly argv: string;
  readonly tty: Flag;
  readonly cols?: string;
  readonly rows?: string;
  readonly user?: string;
  readonly workdir?: string;
  /** A JSON object. */
  readonly env?: string;
};

/**
 * The first line of the request body of `hostCommand`, as JSON. The rest of the body is the command's standard input.
 */
export type HostCommandHeader = { readonly argv: readonly string[]; readonly timeoutMs: number };
export type HostCommandResult = { readonly exitCode: number; readonly stdout: string; readonly stderr: string };

/**
 * The payload of the exit frame of `copyFiles`, as JSON. `said` holds the last part of the program's standard error.
 */
export type HostStreamExit = { readonly exitCode: number; readonly said: string };

type ByteStream = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** The parts of each request and its response. A request body is either `json` or `bytes`. */
type Messages = {
  taskLogs: {
    request: { taskId: string; query: LogQuery & { readonly attempt?: string } };
    lines: AgentLogLine;
  };
  listLogs: { request: { json: ListLogsRequest }; json: ListLogsResponse };
  readLogs: { request: { json: ReadLogsRequest }; lines: ReadLogsMessage };
  accessLog: { request: { query: LogQuery & { readonly service: string } }; lines: AgentLogLine };
  exec: { request: { taskId: string; query: ExecQuery }; frames: true };
  /** Starts the already created container of a `davit run` task, and stops it when the connection closes. */
  attach: { request: { taskId: string; query: Pick<ExecQuery, "cols" | "rows"> }; frames: true };
  /** Opens a TCP connection to the task's container, on the port given in the query. */
  connect: { request: { taskId: string; query: { readonly port: string } }; frames: true };
  /** Reads or writes a tar archive, with the frames of `exec`. */
  copyFiles: { request: { query: CopyRequest }; frames: true };
  /** Forwards dashboard connections from the node to the coordinator. `host` is the dashboard's name. See tunnel.ts. */
  dashboardTunnel: { request: { query: { readonly host: string } }; frames: true };
  /**
   * Forwards the connections of invited devices from a gateway to the coordinator. `keys` are the base64 parts of the
   * Ed25519 keys that may log in meanwhile, separated by commas.
   */
  joinTunnel: { request: { query: { readonly keys: string } }; frames: true };
  /** The agent's debug state. It is only for humans to read, so it has no fixed fields. */
  state: { request: object; json: object };
  peers: { request: { query: { readonly peer: string; readonly stream: Flag } }; json: PeerMeasurement };
  trafficStats: { request: object; json: NodeTrafficStats };
  listeners: { request: object; json: readonly CurrentListener[] };
  usage: { request: object; json: UsageReading };
  hostCommand: { request: { bytes: ByteStream }; json: HostCommandResult };
  /** See volume-operations.ts. */
  volumeOperation: { request: { query: { readonly name: string } }; frames: true };
  listVolumes: { request: object; json: ListVolumesResponse };
  assignVolumeRole: { request: { json: AssignRoleRequest }; json: DataHistory };
  checkVolumeFiles: { request: { json: CheckFilesRequest }; json: CheckFilesResponse };
  /** `found` has an entry for each place. */
  findDatabases: {
    request: { json: { readonly places: readonly DataPlace[] } };
    json: { readonly found: readonly (FoundDatabase | null)[] };
  };
  /** A source is a host's path, or a volume's name. `found` has an entry for each. */
  inspectPlaces: {
    request: { json: { readonly sources: readonly string[]; readonly withWriters: boolean } };
    json: { readonly found: readonly PlaceFacts[] };
  };
  activateVolume: { request: { json: ActivateRequest }; json: ActivateResponse };
  checkImage: { request: { json: CheckImageRequest }; json: CheckImageResponse };
  /** The body is a compressed image archive. */
  loadImage: { request: { query: { readonly reference: string }; bytes: ByteStream }; json: Record<string, never> };
  offerBlobs: { request: { json: OfferBlobsRequest }; json: OfferBlobsResponse };
  offerImage: { request: { json: OfferImageRequest }; json: OfferBlobsResponse };
  /** The body is the compressed blob or a part of it, from the offset on. */
  putBlob: { request: { query: PutBlobQuery; bytes: ByteStream }; json: Record<string, never> };
  pruneImages: { request: { json: PruneImagesRequest }; json: PruneImagesResponse };
  /** Frees disk space now. Agents before protocol 10 answer `not_found`. */
  evictImages: { request: { json: Record<string, never> }; json: Record<string, never> };
  /** Answers when the node has the image. */
  prepareImage: { request: { json: PrepareImageRequest }; json: Record<string, never> };
  inspectImage: { request: { json: InspectImageRequest }; json: InspectImageResponse };
  checkLogin: { request: { json: CheckLoginRequest }; json: LoginCheck };
  resolveImage: { request: { json: ResolveImageRequest }; json: ResolveImageResponse };
};

export type AgentEndpoint = keyof Messages;

/** One JSON value, a stream of JSON lines, or an upgraded connection with exec frames. */
type ResponseFormat = "json" | "lines" | "frames";

export type EndpointWithFormat<Format extends ResponseFormat> = {
  [Name in AgentEndpoint]: Format extends keyof Messages[Name] ? Name : never;
}[AgentEndpoint];

export type AgentRequest<Name extends AgentEndpoint> = Readonly<Messages[Name]["request"]>;
export type AgentResponse<Name extends EndpointWithFormat<"json">> = Messages[Name]["json"];
export type AgentLine<Name extends EndpointWithFormat<"lines">> = Messages[Name]["lines"];

/**
 * The query as the agent reads it. Only the endpoint's own parameters are available, and their values are not validated
 * yet.
 */
export type QueryReader<Name extends AgentEndpoint> = {
  readonly get: (name: AgentRequest<Name> extends { query: infer Query } ? keyof Query : never) => string | null;
};

type Route<Name extends AgentEndpoint> = {
  readonly method: "GET" | "POST";
  readonly path: AgentRequest<Name> extends { taskId: string } ? `/v1/tasks/{taskId}/${string}` : `/v1/${string}`;
  readonly scope: AgentScope;
};

export const AGENT_ROUTES: { readonly [Name in AgentEndpoint]: Route<Name> } = {
  taskLogs: { method: "GET", path: "/v1/tasks/{taskId}/logs", scope: "agent:logs" },
  listLogs: { method: "POST", path: "/v1/logs/list", scope: "agent:logs" },
  readLogs: { method: "POST", path: "/v1/logs/read", scope: "agent:logs" },
  accessLog: { method: "GET", path: "/v1/ingress/log", scope: "agent:logs" },
  exec: { method: "POST", path: "/v1/tasks/{taskId}/exec", scope: "agent:exec" },
  attach: { method: "POST", path: "/v1/tasks/{taskId}/attach", scope: "agent:exec" },
  connect: { method: "POST", path: "/v1/tasks/{taskId}/connect", scope: "agent:exec" },
  copyFiles: { method: "POST", path: "/v1/containers/files", scope: "agent:host" },
  dashboardTunnel: { method: "POST", path: "/v1/ingress/dashboard", scope: "agent:host" },
  joinTunnel: { method: "POST", path: "/v1/joins", scope: "agent:host" },
  state: { method: "GET", path: "/v1/state", scope: "agent:observe" },
  peers: { method: "GET", path: "/v1/peers", scope: "agent:observe" },
  trafficStats: { method: "GET", path: "/v1/ingress/figures", scope: "agent:observe" },
  listeners: { method: "GET", path: "/v1/listeners", scope: "agent:observe" },
  usage: { method: "GET", path: "/v1/usage", scope: "agent:observe" },
  hostCommand: { method: "POST", path: "/v1/host/command", scope: "agent:host" },
  volumeOperation: { method: "POST", path: "/v1/volumes/operation", scope: "agent:host" },
  listVolumes: { method: "GET", path: "/v1/volumes", scope: "agent:observe" },
  assignVolumeRole: { method: "POST", path: "/v1/volumes/role", scope: "agent:host" },
  findDatabases: { method: "POST", path: "/v1/volumes/find-databases", scope: "agent:host" },
  inspectPlaces: { method: "POST", path: "/v1/volumes/inspect-places", scope: "agent:host" },
  checkVolumeFiles: { method: "POST", path: "/v1/volumes/check-files", scope: "agent:host" },
  activateVolume: { method: "POST", path: "/v1/volumes/activate", scope: "agent:host" },
  checkImage: { method: "POST", path: "/v1/images/offer", scope: "agent:host" },
  loadImage: { method: "POST", path: "/v1/images/load", scope: "agent:host" },
  offerBlobs: { method: "POST", path: "/v1/blobs/offer", scope: "agent:host" },
  offerImage: { method: "POST", path: "/v1/images/stage", scope: "agent:host" },
  putBlob: { method: "POST", path: "/v1/blobs", scope: "agent:host" },
  pruneImages: { method: "POST", path: "/v1/images/keep", scope: "agent:host" },
  evictImages: { method: "POST", path: "/v1/images/evict", scope: "agent:host" },
  prepareImage: { method: "POST", path: "/v1/images/prepare", scope: "agent:host" },
  inspectImage: { method: "POST", path: "/v1/images/inspect", scope: "agent:observe" },
  checkLogin: { method: "POST", path: "/v1/registries/check", scope: "agent:host" },
  resolveImage: { method: "POST", path: "/v1/images/resolve", scope: "agent:host" },
};

const TASK_PREFIX = /^\/v1\/tasks\/([0-9a-z]{25})\//;

/** Finds the endpoint of a request. `taskId` is empty if the path has none. */
export function matchAgentRoute(
  method: string,
  path: string,
): { readonly name: AgentEndpoint; readonly taskId: string } | undefined {
  const taskId = TASK_PREFIX.exec(path)?.[1] ?? "";
  const name = (Object.keys(AGENT_ROUTES) as AgentEndpoint[]).find(
    (candidate) =>
      AGENT_ROUTES[candidate].method === method &&
      (taskId !== "" || !AGENT_ROUTES[candidate].path.includes("{taskId}")) &&
      agentPath(candidate, taskId) === path,
  );
  return name === undefined ? undefined : { name, taskId };
}

export function agentPath(name: AgentEndpoint, taskId = ""): string {
  return AGENT_ROUTES[name].path.replace("{taskId}", taskId);
}

export const UPGRADE_RESPONSE = `HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: ${EXEC_PROTOCOL}\r\n\r\n`;
