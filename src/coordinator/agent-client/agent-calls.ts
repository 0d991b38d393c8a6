// Defines the agent requests that the API needs (logs, exec, node state and statistics) and their timeouts.

import type { Duplex } from "node:stream";
import type { NodeId } from "#core/base/ids.ts";
import type { PeerMeasurement } from "#core/mesh/evaluate-peer.ts";
import type { NodeTrafficStats } from "#core/model/network/traffic-stats.ts";
import type { CurrentListener, Node } from "#core/model/records.ts";
import type { AgentLogLine, AgentRequest, ExecQuery } from "#core/protocol/agent-api.ts";
import type {
  InspectImageRequest,
  InspectImageResponse,
  ResolveImageResponse,
  CheckLoginRequest,
  LoginCheck,
} from "#core/protocol/image-calls.ts";
import type { ListLogsRequest, ListLogsResponse, ReadLogsMessage, ReadLogsRequest } from "#core/protocol/log-calls.ts";
import type { TaskStreamRequest } from "#core/protocol/task-streams.ts";
import { type AgentClient, timeoutFor } from "./client.ts";
import { openTaskStream } from "./task-streams.ts";

/** Timeout for the requests `state` and `listLogs`. An agent that takes longer is hung, or its node is down. */
const STATE_TIMEOUT_MS = 10_000;
/** Timeout for statistics requests. It is shorter than the usual scrape interval of metrics collectors. */
const STATS_TIMEOUT_MS = 4_000;
/** Timeout for a peer measurement. It is long because each step may wait for an unresponsive peer. */
const MEASURE_TIMEOUT_MS = 30_000;
/** Timeouts for requests about images. The timeouts are short, because a deployment waits for these requests. */
const IMAGE_TIMEOUT_MS = { inspect: 3_000, resolve: 7_000, evict: 25_000 } as const;

export type AgentCalls = {
  inspectImage(node: Node, request: InspectImageRequest): Promise<InspectImageResponse>;
  /** Makes the node ask the registry for the image's digest. */
  resolveImage(node: Node, image: string): Promise<ResolveImageResponse>;
  evictImages(node: Node): Promise<void>;
  checkLogin(node: Node, request: CheckLoginRequest): Promise<LoginCheck>;
  /** Calls `onLine` for each line, in order. Resolves at the end of the log, or when `signal` aborts. */
  logs(
    node: Node,
    taskId: string,
    query: AgentRequest<"taskLogs">["query"],
    onLine: (line: AgentLogLine) => unknown,
    signal: AbortSignal,
  ): Promise<void>;
  listLogs(node: Node, request: ListLogsRequest): Promise<ListLogsResponse>;
  /** Like `logs`, but reads the past lines of several logs, filtered and sorted. */
  readLogs(
    node: Node,
    request: ReadLogsRequest,
    onMessage: (message: ReadLogsMessage) => unknown,
    signal: AbortSignal,
  ): Promise<void>;
  /** Opens a duplex stream of exec frames (1 byte type, 4 bytes length, payload). */
  exec(node: Node, taskId: string, query: ExecQuery): Promise<Duplex>;
  /** Like `exec`, for `davit run`, `cp` and `port-forward`. */
  taskStream(node: Node, taskId: string, request: TaskStreamRequest): Promise<Duplex>;
  /** Opens the tunnel for the dashboard's connections. */
  dashboardTunnel(node: Node, host: string): Promise<Duplex>;
  /** Returns the agent's internal state as JSON. */
  state(node: Node): Promise<unknown>;
  listeners(node: Node): Promise<readonly CurrentListener[]>;
  /** Returns the ingress traffic statistics of each service on the node. */
  trafficStats(node: Node): Promise<NodeTrafficStats>;
  /**
   * Returns the unvalidated usage counters of the node and its tasks.
   */
  usage(node: Node): Promise<unknown>;
  /** Like `logs`, but streams the access log of the node's ingress. */
  accessLog(
    node: Node,
    query: AgentRequest<"accessLog">["query"],
    onLine: (line: AgentLogLine) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** Makes the agent measure its connection to a peer. */
  measurePeer(node: Node, peer: NodeId, withThroughput: boolean): Promise<PeerMeasurement>;
};

export function createAgentCalls(client: AgentClient): AgentCalls {
  return {
    inspectImage: (node, json) =>
      client.requestJson(
        node,
        "inspectImage",
        { json },
        IMAGE_TIMEOUT_MS[json.asksRegistry === true ? "resolve" : "inspect"],
      ),
    checkLogin: (node, json) => client.requestJson(node, "checkLogin", { json }, IMAGE_TIMEOUT_MS.resolve),
    evictImages: async (node) => {
      await client.requestJson(node, "evictImages", { json: {} }, IMAGE_TIMEOUT_MS.evict);
    },
    resolveImage: (node, image) =>
      client.requestJson(node, "resolveImage", { json: { image } }, IMAGE_TIMEOUT_MS.resolve),
    logs: (node, taskId, query, onLine, signal) =>
      client.streamLines(node, "taskLogs", { taskId, query }, onLine, signal),
    listLogs: (node, json) => client.requestJson(node, "listLogs", { json }, timeoutFor(node, STATE_TIMEOUT_MS)),
    readLogs: (node, json, onMessage, signal) => client.streamLines(node, "readLogs", { json }, onMessage, signal),
    exec: (node, taskId, query) => client.openFrameStream(node, "exec", { taskId, query }),
    taskStream: (node, taskId, request) => openTaskStream(client, node, taskId, request),
    dashboardTunnel: (node, host) => client.openFrameStream(node, "dashboardTunnel", { query: { host } }),
    state: (node) => client.requestJson(node, "state", {}, timeoutFor(node, STATE_TIMEOUT_MS)),
    trafficStats: (node) => client.requestJson(node, "trafficStats", {}, STATS_TIMEOUT_MS),
    listeners: (node) => client.requestJson(node, "listeners", {}, STATS_TIMEOUT_MS),
    usage: (node) => client.requestJson(node, "usage", {}, STATS_TIMEOUT_MS),
    accessLog: (node, query, onLine, signal) => client.streamLines(node, "accessLog", { query }, onLine, signal),
    measurePeer: (node, peer, withThroughput) =>
      client.requestJson(
        node,
        "peers",
        { query: { peer, stream: withThroughput ? "1" : "0" } },
        timeoutFor(node, MEASURE_TIMEOUT_MS),
      ),
  };
}
