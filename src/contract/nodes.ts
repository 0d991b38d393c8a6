// Nodes over HTTP: what is shown of them, and how hosts join, are changed and leave.

import { z } from "@hono/zod-openapi";
import { optional, text, time, whole } from "./answer-fields.ts";
import { endpoint, flag } from "./endpoint.ts";
import { patchMap, short } from "./fields.ts";
import { amountsSchema, labelsSchema } from "./service-spec.ts";
import { taskSchema } from "./tasks.ts";
import type { Of } from "./of.ts";
import type { Problem } from "./problem.ts";

const availability = z.enum(["active", "pause", "drain"]);

const nodeSchema = z
  .object({
    id: text,
    index: whole,
    name: text,
    address: text,
    availability,
    /** Of a draining node: when what is still there ends. */
    drainUntil: optional(time),
    presence: z.enum(["ready", "silent", "lost", "joining", "confirmed dead"]),
    /** A sentence when something is wrong: not in contact, what was tried and what it said; else what is wrong with its network. */
    message: text,
    /** Why its container engine cannot be used, and what to do. Absent while the engine answers, and while the node is not in contact. */
    engineTrouble: optional(text),
    /** It is not in contact because its agent does not work with this coordinator: `davit upgrade` solves that. */
    needsUpgrade: optional(z.literal(true)),
    /** It refuses this coordinator, because it has followed another one: the message, with the command that repairs it. */
    refusal: optional(text),
    /** It has had routes for longer than a stop by choice waits, and did not apply them. */
    routesStale: z.boolean(),
    unseenSince: optional(time),
    labels: labelsSchema,
    engineLabels: labelsSchema,
    platform: z.object({ os: text, arch: text }),
    kernel: text,
    engineVersion: text,
    agentVersion: text,
    /** What its agent knows, as in VersionView; absent is 1. */
    protocol: optional(whole),
    bootId: text,
    subnet: text,
    /** Its own address on the mesh. */
    meshAddress: text,
    /** Where other nodes reach its mesh: "203.0.113.7:51820". */
    meshEndpoint: text,
    hostKeyFingerprint: text,
    agentKey: text,
    resources: amountsSchema,
    /** Ids of named resources, where a user gave them. */
    genericIds: optional(z.record(z.string(), z.array(z.string()))),
    reservedByTasks: amountsSchema,
    measured: optional(
      z.object({
        cpuFraction: z.number(),
        memoryUsedBytes: z.number(),
        diskFreeBytes: z.number(),
        diskTotalBytes: z.number(),
      }),
    ),
    tasks: whole,
    joinedAt: time,
  })
  .openapi("Node");
export type NodeView = Of<typeof nodeSchema>;

const peerCheckSchema = z
  .object({
    from: text,
    to: text,
    /** What the other node is sent to, outside of the mesh. */
    endpoint: text,
    verdict: z.enum(["good", "poor", "bad"]),
    /** What is wrong, and what to do; empty when nothing is. */
    problem: text,
    wayOut: text,
    /** Milliseconds there and back, the median; absent when nothing came back. */
    latencyMs: optional(z.number()),
    /** Share of small packets that did not come back, 0–1. */
    loss: z.number(),
    /** Bytes of the largest packets, and whether they arrive. */
    mtu: whole,
    carriesFullPackets: z.boolean(),
    /** Of one connection, one way; absent unless it was asked for and worked. */
    bitsPerSecond: optional(z.number()),
  })
  .openapi("PeerCheck");
/** The way from one node to another through the mesh, as it was measured just now. */
export type PeerCheckView = Of<typeof peerCheckSchema>;

const removedNodeSchema = z
  .object({
    id: text,
    name: text,
    address: text,
    removedAt: z.iso.datetime(),
    /** `cleaning`: the agent and containers may still be on the host, which is cleaned when it answers. */
    state: z.enum(["clean", "cleaning", "given_up"]),
    /** Why the host is not clean yet; empty when it is. */
    message: text,
    /** Names of volumes whose data is on its host. */
    volumes: z.array(text),
  })
  .openapi("RemovedNode");
/** A removed node that davit still remembers. */
export type RemovedNodeView = Of<typeof removedNodeSchema>;

const joiningHostSchema = z
  .object({
    address: text,
    /** If the user chose one. */
    name: optional(text),
    startedAt: time,
    /** What is being done on it now: several steps run at once. */
    steps: z.array(z.object({ step: text, message: text })),
  })
  .openapi("JoiningHost");
/** A host that is about to become a node. */
export type JoiningHostView = Of<typeof joiningHostSchema>;

const port = z.int().min(1).max(65_535);

const meshEndpoint = z.strictObject({ host: short, port: optional(port) });

/** A private key of 16,384 bits is 13 KB. */
const pem = z.string().max(32_768);

const joinRequestSchema = z
  .strictObject({
    /** Already resolved from ~/.ssh/config by the caller. */
    user: short,
    host: short,
    port,
    name: optional(short),
    labels: optional(z.record(z.string(), z.string())),
    /** Where other nodes reach its mesh; absent: at its address. */
    meshEndpoint: optional(meshEndpoint),
    /** PEM texts of private keys, decrypted; used for the join, kept nowhere. */
    identities: z.array(pem).max(20),
    /** Path of an ssh-agent's socket on the coordinator's machine. */
    agentSocket: optional(z.string().max(255)),
    identitiesOnly: optional(z.boolean()),
    jump: z.array(z.strictObject({ user: short, host: short, port })).max(8),
    /** OpenSSH known-hosts lines that the caller already trusts for host and hops. */
    knownHosts: z.array(z.string().max(32_768)).max(10_000),
    /** Accept an unknown host key (it is shown and pinned); a changed key is always refused. */
    acceptNewHostKey: z.boolean(),
    sudoPassword: optional(z.string().max(1_024)),
    /** The host was a node of another davit cluster that no longer exists: what that left is removed, but for its volumes. */
    takeOver: optional(z.boolean()),
  })
  .openapi("JoinRequest");
export type JoinRequest = Of<typeof joinRequestSchema>;

const nodeUpgradeSchema = z
  .strictObject({
    /** For agents that cannot be upgraded through themselves; absent: the cluster's own key is enough. */
    login: optional(
      z.strictObject({
        user: short,
        identities: z.array(pem).max(20),
        agentSocket: optional(z.string().max(255)),
        identitiesOnly: optional(z.boolean()),
        sudoPassword: optional(z.string().max(1_024)),
      }),
    ),
    /** To the version that the coordinator had before its last upgrade; absent: to the coordinator's own. */
    previous: optional(z.boolean()),
  })
  .openapi("NodeUpgradeRequest");
export type NodeUpgradeRequest = Of<typeof nodeUpgradeSchema>;

/** How a user logs in to a node: the way there and its host key are known since the join. Kept nowhere. */
export type NodeLogin = NonNullable<NodeUpgradeRequest["login"]>;

export type JoinProgress = {
  readonly step: string;
  readonly state: "started" | "done" | "skipped" | "failed";
  readonly message: string;
  readonly elapsedMs: number;
};

export type JoinResult = { readonly node: NodeView } | { readonly problem: Problem };

/** A week: who waits longer has forgotten it. */
const MAX_DRAIN_MS = 7 * 86_400_000;

const nodePatchSchema = z
  .strictObject({
    name: optional(z.string()),
    availability: optional(z.enum(["active", "pause", "drain"])),
    /** With availability `drain`: after so many milliseconds what is still there ends, whether or not it runs elsewhere. */
    drainDeadlineMs: optional(z.int().min(1).max(MAX_DRAIN_MS)),
    /** How many of named resources the node has, or which by their ids; null takes one away. */
    generic: optional(
      z.record(
        z.string().max(64),
        z.union([z.int().min(0).max(1_000_000), z.array(z.string().max(128)).max(1_000), z.null()]),
      ),
    ),
    labels: optional(patchMap),
    address: optional(z.strictObject({ host: short, port })),
    /** Where other nodes reach its mesh; null: at its address again. */
    meshEndpoint: optional(z.union([meshEndpoint, z.null()])),
  })
  .openapi("NodePatch");
/** What can be changed on a node. A label with the value null is removed. */
export type NodePatch = Of<typeof nodePatchSchema>;

export const listNodes = endpoint("GET /v1/nodes", {
  summary: "All nodes, by name",
  access: "read",
  answer: z.array(nodeSchema),
  isCached: true,
});

export const joinNode = endpoint("POST /v1/nodes", {
  summary: "Joins a host over SSH: events `progress`, then `result` with the node or a problem",
  access: "admin",
  body: joinRequestSchema,
  sends: "events",
});

export const listJoins = endpoint("GET /v1/joins", {
  summary: "Hosts that join now, and what is being done on them",
  access: "read",
  answer: z.array(joiningHostSchema),
});

export const upgradeNode = endpoint("POST /v1/nodes/{ref}/upgrade", {
  summary:
    "Brings a node's agent to the coordinator's version, or to the one before it; containers go on. Events as in joinNode",
  access: "admin",
  ifMatch: true,
  body: nodeUpgradeSchema,
  sends: "events",
});

export const getNode = endpoint("GET /v1/nodes/{ref}", {
  summary: "One node",
  access: "read",
  answer: nodeSchema,
  isCached: true,
  etag: true,
});

export const updateNode = endpoint("PATCH /v1/nodes/{ref}", {
  summary: "Changes name, availability, labels or address; `active` takes back confirm-dead",
  access: "admin",
  ifMatch: true,
  body: nodePatchSchema,
  answer: nodeSchema,
  etag: true,
});

export const removeNode = endpoint("DELETE /v1/nodes/{ref}", {
  summary: "Takes away what davit put on a node, and the node from the cluster: events as in joinNode",
  access: "admin",
  ifMatch: true,
  query: z.strictObject({
    force: flag("remove the node though it cannot be reached"),
    volumes: flag("delete its volumes and their data too"),
  }),
  sends: "events",
});

export const listRemovedNodes = endpoint("GET /v1/removed-nodes", {
  summary: "Removed nodes whose hosts are still to be cleaned, or have data that services wait for",
  access: "read",
  answer: z.array(removedNodeSchema),
});

export const abandonRemovedNode = endpoint("DELETE /v1/removed-nodes/{ref}", {
  summary: "Gives up the host of a removed node: it is not cleaned, and no data is deleted there",
  access: "admin",
});

export const confirmDead = endpoint("POST /v1/nodes/{ref}/confirm-dead", {
  summary: "States that a node will not come back, so that its tasks are replaced at once",
  access: "admin",
  ifMatch: true,
  answer: nodeSchema,
  etag: true,
});

export const listNodeTasks = endpoint("GET /v1/nodes/{ref}/tasks", {
  summary: "The present tasks of a node",
  access: "read",
  answer: z.array(taskSchema),
  isCached: true,
});

export const checkNode = endpoint("POST /v1/nodes/{ref}/check", {
  summary: "Measures the way from a node to another, through the mesh, and says what is wrong with it",
  access: "admin",
  query: z.strictObject({
    peer: z.string().min(1).max(63).openapi({ description: "the other node: name, id or the beginning of an id" }),
    throughput: flag("send for a second as much as the line bears"),
  }),
  answer: peerCheckSchema,
});

export const getNodeState = endpoint("GET /v1/nodes/{ref}/state", {
  summary: "What the agent of a node holds and sees, for looking into a fault",
  access: "admin",
  answer: z.unknown(),
});
