// Binds each endpoint of the agent's HTTP API to its handler. The types come from the contract in agent-api.ts. A
// missing handler, an unknown query parameter or a wrong response is therefore a compile error.

import type { ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type {
  AgentEndpoint,
  AgentRequest,
  AgentResponse,
  EndpointWithFormat,
  QueryReader,
} from "#core/protocol/agent-api.ts";
import type { AgentCore } from "../control/agent-core.ts";
import { withContainerNames } from "../engine/port-containers.ts";
import { sendAccessLog } from "./access-log.ts";
import { serveAttach } from "./attach.ts";
import { offerBlobs, receiveBlob } from "./blobs.ts";
import { serveConnect } from "./connect.ts";
import type { HttpHandlerContext } from "./context.ts";
import { serveCopy } from "./copy.ts";
import { serveExec } from "./exec.ts";
import { runHostCommand } from "./host-command.ts";
import { checkLogin, inspectImage, loadImage, resolveImage } from "./images.ts";
import { sendLogs } from "./logs.ts";
import { handleMeasurePeer } from "./peers.ts";
import { readUsage } from "./usage.ts";

/** An authorized request as the server received it. */
export type ReceivedRequest = {
  readonly taskId: string;
  readonly query: URLSearchParams;
  readonly bytes: AsyncIterable<Uint8Array>;
  readonly json: () => Promise<unknown>;
};

/** The parts of a request that the contract defines for this endpoint. */
type RequestOf<Name extends AgentEndpoint> = {
  readonly [Part in keyof AgentRequest<Name> & keyof ReceivedRequest]: Part extends "query"
    ? QueryReader<Name>
    : Part extends "json"
      ? () => Promise<AgentRequest<Name>[Part]>
      : ReceivedRequest[Part];
};

type JsonHandler<Request, Response> = {
  readonly format: "json";
  /** True if the request can take long, and so counts towards the limit of open streams. */
  readonly isLongRunning?: true;
  readonly handle: (context: HttpHandlerContext, request: Request) => Response | Promise<Response>;
};
type LinesHandler<Request> = {
  readonly format: "lines";
  readonly handle: (context: HttpHandlerContext, request: Request, response: ServerResponse) => Promise<void>;
};
type FramesHandler<Request> = {
  readonly format: "frames";
  readonly handle: (context: HttpHandlerContext, request: Request, socket: Duplex, head: Uint8Array) => Promise<void>;
};

export type Handler =
  | JsonHandler<ReceivedRequest, object>
  | LinesHandler<ReceivedRequest>
  | FramesHandler<ReceivedRequest>;

/** The handlers by endpoint name. */
const HANDLERS: {
  readonly [Name in AgentEndpoint]: Name extends EndpointWithFormat<"json">
    ? JsonHandler<RequestOf<Name>, AgentResponse<Name>>
    : Name extends EndpointWithFormat<"lines">
      ? LinesHandler<RequestOf<Name>>
      : FramesHandler<RequestOf<Name>>;
} = {
  taskLogs: {
    format: "lines",
    handle: (context, { taskId, query }, response) => sendLogs(context, taskId, query, response),
  },
  listLogs: {
    format: "json",
    handle: async (context, { json }) => await (await import("./log-search.ts")).listLogs(context, await json()),
  },
  readLogs: {
    format: "lines",
    handle: async (context, { json }, response) =>
      await (await import("./log-search.ts")).sendSearchResults(context, await json(), response),
  },
  accessLog: { format: "lines", handle: (_context, { query }, response) => sendAccessLog(query, response) },
  exec: {
    format: "frames",
    handle: (context, { taskId, query }, socket, head) => serveExec(context, taskId, query, socket, head),
  },
  attach: {
    format: "frames",
    handle: (context, { taskId, query }, socket, head) => serveAttach(context, taskId, query, socket, head),
  },
  connect: {
    format: "frames",
    handle: (context, { taskId, query }, socket, head) => serveConnect(context, taskId, query, socket, head),
  },
  copyFiles: {
    format: "frames",
    handle: (context, { query }, socket, head) => serveCopy(context, query, socket, head),
  },
  dashboardTunnel: {
    format: "frames",
    handle: ({ dashboard }, { query }, socket) => dashboard.serve(query.get("host") ?? "", socket),
  },
  joinTunnel: {
    format: "frames",
    handle: ({ joins }, { query }, socket) => joins.serve(query.get("keys") ?? "", socket),
  },
  state: { format: "json", handle: ({ core }) => debugState(core) },
  peers: { format: "json", isLongRunning: true, handle: ({ core }, { query }) => handleMeasurePeer(core, query) },
  trafficStats: { format: "json", handle: ({ ingress }) => ingress.trafficStats() },
  listeners: {
    format: "json",
    handle: async ({ core, engineSocket }) => {
      // The planner needs them too, for ports in host mode.
      core.sendNodeReport();
      return await withContainerNames(engineSocket, (await core.readNodeInfo()).listeners ?? []);
    },
  },
  usage: { format: "json", handle: readUsage },
  hostCommand: { format: "json", isLongRunning: true, handle: (_context, { bytes }) => runHostCommand(bytes) },
  volumeOperation: {
    format: "frames",
    handle: async ({ volumeOperationDeps }, { query }, socket, head) => {
      // Loaded on demand, so that an idle agent stays small.
      const { serveVolumeOperation } = await import("../volumes/serve-operation.ts");
      await serveVolumeOperation(volumeOperationDeps, query.get("name") ?? "", socket, head);
    },
  },
  listVolumes: { format: "json", handle: async ({ volumeStore }) => ({ volumes: await volumeStore.list() }) },
  assignVolumeRole: {
    format: "json",
    handle: async ({ volumeStore }, { json }) => await volumeStore.assignRole(await json()),
  },
  checkVolumeFiles: { format: "json", handle: async ({ sentFiles }, { json }) => await sentFiles.check(await json()) },
  findDatabases: {
    format: "json",
    handle: async ({ volumeStore }, { json }) => ({ found: await volumeStore.databases.find((await json()).places) }),
  },
  inspectPlaces: {
    format: "json",
    handle: async ({ volumeStore }, { json }) => {
      const { sources, withWriters } = await json();
      return { found: await Promise.all(sources.map((source) => volumeStore.places.inspect(source, withWriters))) };
    },
  },
  activateVolume: {
    format: "json",
    handle: async ({ volumeStore }, { json }) => await volumeStore.activate(await json()),
  },
  checkImage: {
    format: "json",
    handle: async ({ core, images, imagePruner }, { json }) => {
      const request = await json();
      await core.imagePushes.record(request.pushes);
      const answer = await images.checkImage(request);
      if (answer.hasImage || request.layers === undefined) return answer;
      await imagePruner.makeRoom();
      // The layers that the node had may have gone with an old image.
      return await images.checkImage(request);
    },
  },
  loadImage: {
    format: "json",
    handle: async (context, { query, bytes }) => {
      await loadImage(context, query.get("reference") ?? "", bytes);
      return {};
    },
  },
  prepareImage: {
    format: "json",
    handle: async ({ core }, { json }) => {
      await core.prepareImage(await json());
      return {};
    },
  },
  inspectImage: { format: "json", handle: async (context, { json }) => await inspectImage(context, await json()) },
  checkLogin: { format: "json", handle: async (context, { json }) => await checkLogin(context, await json()) },
  resolveImage: { format: "json", handle: async (context, { json }) => await resolveImage(context, await json()) },
  offerBlobs: { format: "json", handle: async (context, { json }) => await offerBlobs(context, await json()) },
  offerImage: { format: "json", handle: async ({ stagedImages }, { json }) => await stagedImages.offer(await json()) },
  putBlob: {
    format: "json",
    handle: async (context, { query, bytes }) => {
      await receiveBlob(context, query, bytes);
      return {};
    },
  },
  evictImages: {
    format: "json",
    handle: async ({ imagePruner }) => {
      await imagePruner.makeRoom(true);
      return {};
    },
  },
  pruneImages: {
    format: "json",
    handle: async ({ core, images, folders, stagedImages }, { json }) => {
      const request = await json();
      if (!images.isWaitingForImage) await stagedImages.deleteAbandoned();
      const areFoldersDone = await folders.prune(request.references);
      const { isDone } = await images.pruneImages(request);
      // An image's stack must stay known until the image is gone.
      const isRecorded = await core.imagePushes.record(request.pushes, isDone ? request.references : undefined);
      return { isDone: isDone && areFoldersDone && isRecorded };
    },
  },
};

/**
 * Returns an endpoint's handler. JSON bodies are not validated: only the coordinator can send requests, and it is
 * compiled against the same types.
 */
export function handlerOf(name: AgentEndpoint): Handler {
  return HANDLERS[name] as Handler;
}

/**
 * Returns the agent's state for debugging. It contains no secrets: tasks are only summarised, and registry logins are
 * omitted. `position` is the version of the assignments (what the node must run). `leaseHeld` is true while the node's
 * lease (its right to run its tasks) is valid. `underWay` lists the operations in progress.
 */
function debugState(core: AgentCore): object {
  return {
    nodeId: core.nodeId,
    state: core.statusText,
    position: core.assignments.version,
    epoch: core.epochs.newest?.epoch,
    leaseHeld: core.lease.isValid,
    leaseEndsBootMs: core.lease.endsBootMs,
    underWay: core.activeOperations,
    tasks: [...core.assignments.tasks.values()].map((assignment) => ({
      taskId: assignment.taskId,
      service: assignment.serviceName,
      slot: assignment.slot,
      desired: assignment.desired,
      image: assignment.container.image,
      address: assignment.address,
    })),
    runs: [...core.runs.all.values()],
    containers: core.engineView.containers.map((container) => ({
      id: container.id,
      name: container.name,
      state: container.state,
    })),
  };
}
