// Defines the API schemas and endpoints for nodes: listing, joining, updating and removing them.

import { z } from "@hono/zod-openapi";
import { INGRESS_FAULTS, NODE_CONDITIONS, NODE_ROLES } from "../base/constants.ts";
import { endpoint, booleanParam } from "../base/endpoint.ts";
import { acceptParam, patchMap, shortText } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { dangerSchema, type Problem } from "../base/problem.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";
import { resourceAmountsSchema, labelsSchema } from "../services/service-spec.ts";
import { taskSchema } from "../services/tasks.ts";

const availability = z.enum(["active", "pause", "drain"]);

/**
 * A node in API responses. `presence` is the node's reachability: "silent" means that the node is not responding but
 * does not count as lost yet. The mesh is the overlay network between the nodes.
 */
const nodeSchema = z
  .object({
    id: text,
    /** The node's version counter, which is used as its ETag. */
    index: integer,
    name: text,
    address: text,
    availability,
    /** `manager` if a user has promoted the node. */
    role: optional(z.enum(NODE_ROLES)),
    /**
     * While no user has promoted a node, one worker meets the constraint `node.role == manager`. Set on that worker.
     */
    isDefaultManager: optional(z.literal(true)),
    /** For a draining node: the deadline at which its remaining tasks are stopped. */
    drainUntil: optional(timestamp),
    /** Set while a removal of the node runs. The availability `active` cancels it until the node's tasks have stopped. */
    isBeingRemoved: optional(z.literal(true)),
    presence: z.enum(["ready", "silent", "lost", "joining", "confirmed dead"]),
    /**
     * Describes the node's problem, if any. For a disconnected node: the connection attempts and their errors.
     * Otherwise: an engine or network problem.
     */
    message: text,
    /** Set if `message` says that the host shuts down, or that the node's network or routes have a fault. */
    fault: optional(z.enum(["shutting_down", "network"])),
    /** Set if `message` says that the proxy has rejected a route, or only that changes wait for its next reload. */
    ingressFault: optional(z.enum(INGRESS_FAULTS)),
    /**
     * The error of the node's container engine, with a hint. Absent while the engine responds, and while the node is
     * disconnected.
     */
    engineTrouble: optional(text),
    /**
     * The node's current health problems, such as low disk space. Absent if there are none, and while the node is
     * disconnected.
     */
    conditions: optional(
      z.array(
        z.object({
          name: z.enum(NODE_CONDITIONS),
          reason: text,
          isReadOnly: optional(z.literal(true)),
          since: optional(timestamp),
        }),
      ),
    ),
    /** The services that have grown most, while the node's disk or memory is low. `bytes` is the present size. */
    growth: optional(
      z.object({
        disk: optional(
          z.object({
            service: text,
            /** `container` means its own files, of which `files` lists the largest. The others have a `name`. */
            kind: z.enum(["container", "volume", "folder"]),
            name: optional(text),
            bytes: integer,
            files: optional(z.array(z.object({ path: text, bytes: integer }))),
          }),
        ),
        memory: optional(z.object({ service: text, bytes: integer })),
      }),
    ),
    /**
     * Set if the node is disconnected because its agent is incompatible with this coordinator. `davit upgrade` fixes
     * that.
     */
    needsUpgrade: optional(z.literal(true)),
    /** Why the node is disconnected, for causes that need a specific fix. */
    connectionFailure: optional(
      z.discriminatedUnion("kind", [
        z.object({ kind: z.literal("host_key_changed"), fingerprint: text, isJumpHost: optional(z.literal(true)) }),
        z.object({ kind: z.literal("address_changed"), address: text }),
        z.object({ kind: z.literal("jump_host_unreachable") }),
        z.object({ kind: z.literal("login_refused") }),
        z.object({ kind: z.literal("port_closed") }),
      ]),
    ),
    /**
     * Set if the node has accepted another coordinator and therefore refuses this one. The message includes the
     * command that fixes the problem.
     */
    refusal: optional(text),
    /**
     * True if the node's routes (its network configuration) have been out of date for longer than a time limit. The
     * limit is the time that a stopping task waits for all nodes to update their routes.
     */
    routesStale: z.boolean(),
    /** The names of removed volumes whose data was left on this node, as by `davit volume rm --keep-data`. */
    keptVolumes: optional(z.array(text)),
    unseenSince: optional(timestamp),
    labels: labelsSchema,
    engineLabels: labelsSchema,
    platform: z.object({ os: text, arch: text }),
    kernel: text,
    engineVersion: text,
    agentVersion: text,
    /** The protocol version of the node's agent, as in VersionView. Absent means 1. */
    protocol: optional(integer),
    bootId: text,
    subnet: text,
    /** The node's address inside the mesh. */
    meshAddress: text,
    /** The address at which other nodes connect to this node's mesh interface, such as "203.0.113.7:51820". */
    meshEndpoint: text,
    /** Of a gateway: the public address at which edge nodes reach it. */
    gateway: optional(text),
    /** Set for an edge node. `gateways` names the gateways that it has reached. */
    edge: optional(
      z.object({
        site: text,
        leaseMs: integer,
        bitsPerSecond: optional(integer),
        gateways: z.array(text),
        /** The ready gateways that the node does not reach, although it reaches another one. */
        missedGateways: optional(z.array(z.object({ name: text, address: text }))),
        /** Set from `davit upgrade` until the agent has the coordinator's version. `message` is the step or the error. */
        upgrade: optional(z.object({ hasFailed: z.boolean(), message: text })),
      }),
    ),
    hostKeyFingerprint: text,
    agentKey: text,
    resources: resourceAmountsSchema,
    /** The IDs of generic resources, if a user configured them by ID. */
    genericIds: optional(z.record(z.string(), z.array(z.string()))),
    reservedByTasks: resourceAmountsSchema,
    measured: optional(
      z.object({
        cpuFraction: z.number(),
        memoryUsedBytes: z.number(),
        diskFreeBytes: z.number(),
        diskTotalBytes: z.number(),
      }),
    ),
    tasks: integer,
    joinedAt: timestamp,
  })
  .openapi("Node");
export type NodeView = Infer<typeof nodeSchema>;

const peerCheckSchema = z
  .object({
    from: text,
    to: text,
    /** The other node's address outside the mesh. Packets for that node are sent to this address. */
    endpoint: text,
    verdict: z.enum(["good", "poor", "bad"]),
    /** The problem that was found. Empty if there is none. */
    problem: text,
    /** What to do about the problem. The command line reads `wayOut`, which has the same text. */
    hint: optional(text),
    wayOut: text,
    /** The median round-trip time. Absent if no reply arrived. */
    latencyMs: optional(z.number()),
    /** The fraction of small packets that got no reply, from 0 to 1. */
    loss: z.number(),
    /** The maximum packet size in bytes. */
    mtu: integer,
    /** Whether packets of size `mtu` arrive. */
    carriesFullPackets: z.boolean(),
    /** The one-way throughput of a single connection. Absent unless it was requested and the measurement succeeded. */
    bitsPerSecond: optional(z.number()),
  })
  .openapi("PeerCheck");
/** The result of measuring the mesh connection from one node to another. */
export type PeerCheckView = Infer<typeof peerCheckSchema>;

const removedNodeSchema = z
  .object({
    id: text,
    name: text,
    address: text,
    removedAt: z.iso.datetime(),
    /** `cleaning`: the agent and containers may still be on the host. They are removed when the host is reachable. */
    state: z.enum(["clean", "cleaning", "given_up"]),
    /** Why the host is not cleaned up yet. Empty if the host is clean. */
    message: text,
    /** Names of volumes whose data is on the removed node's host. */
    volumes: z.array(text),
  })
  .openapi("RemovedNode");
/** A removed node of which davit still keeps a record. */
export type RemovedNodeView = Infer<typeof removedNodeSchema>;

const joiningHostSchema = z
  .object({
    address: text,
    /** The node name, if the user chose one. */
    name: optional(text),
    startedAt: timestamp,
    /** The steps in progress. Several can run at once. */
    steps: z.array(z.object({ step: text, message: text })),
  })
  .openapi("JoiningHost");
/** A host that is about to become a node. */
export type JoiningHostView = Infer<typeof joiningHostSchema>;

const port = z.int().min(1).max(65_535);

const meshEndpoint = z.strictObject({ host: shortText, port: optional(port) });

/** A private key in PEM format. Even a key of 16,384 bits takes only 13 KB. */
const pem = z.string().max(32_768);

const joinRequestSchema = z
  .strictObject({
    /** The SSH login. The client has already resolved it with ~/.ssh/config. */
    user: shortText,
    host: shortText,
    port,
    name: optional(shortText),
    labels: optional(z.record(z.string(), z.string())),
    /** The address at which other nodes connect to this node's mesh interface. Default: the node's SSH host. */
    meshEndpoint: optional(meshEndpoint),
    /** Decrypted private keys in PEM format. They are used for the join and never stored. */
    identities: z.array(pem).max(20),
    /** Path of an ssh-agent's socket on the coordinator's machine. */
    agentSocket: optional(z.string().max(255)),
    identitiesOnly: optional(z.boolean()),
    jump: z.array(z.strictObject({ user: shortText, host: shortText, port })).max(8),
    /** OpenSSH known_hosts lines that the client already trusts, for the host and its jump hosts. */
    knownHosts: z.array(z.string().max(32_768)).max(10_000),
    /** Accept an unknown host key, which is then shown and saved for later logins. A changed key is always refused. */
    acceptNewHostKey: z.boolean(),
    sudoPassword: optional(z.string().max(1_024)),
    /**
     * Take over a host whose previous davit cluster no longer exists. Everything that cluster left on the host is
     * removed, except its volumes.
     */
    takeOver: optional(z.boolean()),
    /**
     * The name or ID of a dead node. Once the host is set up, that node is removed, and the host gets its name, labels
     * and roles. If it had the standby, `POST /v1/standby` installs that again.
     */
    replaces: optional(shortText),
  })
  .openapi("JoinRequest");
export type JoinRequest = Infer<typeof joinRequestSchema>;

const nodeUpgradeSchema = z
  .strictObject({
    /** An SSH login for agents that cannot upgrade themselves. If absent, the cluster's own key is used. */
    login: optional(
      z.strictObject({
        user: shortText,
        identities: z.array(pem).max(20),
        agentSocket: optional(z.string().max(255)),
        identitiesOnly: optional(z.boolean()),
        sudoPassword: optional(z.string().max(1_024)),
      }),
    ),
    /**
     * Go back to the version that the coordinator had before its last upgrade. Default: the coordinator's current
     * version.
     */
    previous: optional(z.boolean()),
    /** For an edge node: return at once. The coordinator upgrades the node whenever it is connected. */
    inBackground: optional(z.boolean()),
  })
  .openapi("NodeUpgradeRequest");
export type NodeUpgradeRequest = Infer<typeof nodeUpgradeSchema>;

/**
 * A user's SSH credentials for a node. They are never stored. The node's address and host key are known from the join.
 */
export type NodeLogin = NonNullable<NodeUpgradeRequest["login"]>;

const invitationRequestSchema = z
  .strictObject({
    /** The name of a new node, or of an edge node that is to join again. */
    name: shortText,
    /** Default: the site that the node has, or else a site with the node's name. */
    site: optional(shortText),
  })
  .openapi("NodeInvitationRequest");
export type InvitationRequest = Infer<typeof invitationRequestSchema>;

const invitationSchema = z
  .object({
    name: text,
    site: text,
    /** The argument of `davit join`. It is shown only once. */
    token: text,
    expiresAt: timestamp,
  })
  .openapi("NodeInvitation");
export type InvitationView = Infer<typeof invitationSchema>;

const openInvitationSchema = z.object({ name: text, site: text, expiresAt: timestamp }).openapi("OpenNodeInvitation");
export type OpenInvitationView = Infer<typeof openInvitationSchema>;

export type JoinProgress = {
  readonly step: string;
  readonly state: "started" | "done" | "skipped" | "failed";
  readonly message: string;
  /** The part of the result that the user must see. Empty if all of it is routine. */
  readonly note?: string;
  readonly elapsedMs: number;
};

export type JoinResult = { readonly node: NodeView } | { readonly problem: Problem };

/** The longest drain deadline: one week. A user would forget a longer deadline. */
const MAX_DRAIN_MS = 7 * 86_400_000;

const nodePatchSchema = z
  .strictObject({
    name: optional(z.string()),
    availability: optional(z.enum(["active", "pause", "drain"])),
    /**
     * Decides which `node.role` constraints the node meets. Tasks whose constraints the node no longer meets move to
     * other nodes.
     */
    role: optional(z.enum(NODE_ROLES)),
    /**
     * With availability `drain`: after this time the node's remaining tasks are stopped, even if they have no
     * replacement.
     */
    drainDeadlineMs: optional(z.int().min(1).max(MAX_DRAIN_MS)),
    /** Generic resources by name, each as a count or a list of IDs. A null value removes the resource. */
    generic: optional(
      z.record(
        z.string().max(64),
        z.union([z.int().min(0).max(1_000_000), z.array(z.string().max(128)).max(1_000), z.null()]),
      ),
    ),
    labels: optional(patchMap),
    address: optional(z.strictObject({ host: shortText, port })),
    /**
     * The fingerprint of a new SSH host key of the node or of one of its jump hosts. The coordinator logs in to check
     * the fingerprint.
     */
    hostKeyFingerprint: optional(
      z.string().regex(/^SHA256:[A-Za-z0-9+/]{43}$/, "must be 'SHA256:' followed by 43 characters"),
    ),
    /**
     * The address at which other nodes connect to this node's mesh interface. Null resets it to the node's SSH host.
     */
    meshEndpoint: optional(z.union([meshEndpoint, z.null()])),
    /** Makes the node a gateway, which edge nodes reach at this public address. With null it is a gateway no longer. */
    gateway: optional(z.union([meshEndpoint, z.null()])),
    /** Change the gateway even if an edge node has reached no other one. */
    force: optional(z.boolean()),
    /** For an edge node: its new site. */
    site: optional(shortText),
    /** For an edge node: how long it may be silent before it counts as lost. */
    leaseMs: optional(z.int()),
    /** For an edge node: the limit for images, files and upgrades. Null removes the limit. */
    bitsPerSecond: optional(z.union([z.int(), z.null()])),
  })
  .openapi("NodePatch");
/** The changes to apply to a node. A label with the value null is removed. */
export type NodePatch = Infer<typeof nodePatchSchema>;

export const listNodes = endpoint("GET /v1/nodes", {
  summary: "All nodes, by name",
  access: "read",
  answer: z.array(nodeSchema),
  isCached: true,
});

export const joinNode = endpoint("POST /v1/nodes", {
  summary:
    "Adds a host to the cluster over SSH. Streams the events `progress`, then `result` with the node or a problem",
  access: "admin",
  body: joinRequestSchema,
  sends: "events",
});

export const inviteNode = endpoint("POST /v1/node-invitations", {
  summary: "Creates the token with which one device joins as an edge node, within an hour",
  access: "admin",
  body: invitationRequestSchema,
  answer: invitationSchema,
});

export const listNodeInvitations = endpoint("GET /v1/node-invitations", {
  summary: "Lists the invitations of edge nodes that are neither used nor expired, without their tokens",
  access: "read",
  answer: z.array(openInvitationSchema),
});

export const revokeNodeInvitation = endpoint("DELETE /v1/node-invitations/{name}", {
  summary: "Ends an unused invitation of an edge node, so that its token stops working",
  access: "admin",
});

export const listJoins = endpoint("GET /v1/joins", {
  summary: "Lists the hosts that are joining, with their current steps",
  access: "read",
  answer: z.array(joiningHostSchema),
});

export const upgradeNode = endpoint("POST /v1/nodes/{ref}/upgrade", {
  summary:
    "Upgrades a node's agent to the coordinator's version, or downgrades it to the previous version; containers keep running. Streams progress events",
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
  summary:
    "Changes name, availability, role, labels or address. Setting the availability to `active` undoes confirm-dead",
  access: "admin",
  ifMatch: true,
  body: nodePatchSchema,
  answer: nodeSchema,
  etag: true,
});

export const removeNode = endpoint("DELETE /v1/nodes/{ref}", {
  summary: "Uninstalls davit from a node and removes the node from the cluster. Streams progress events",
  access: "admin",
  ifMatch: true,
  query: z.strictObject({
    force: booleanParam("remove the node even if it is unreachable"),
    volumes: booleanParam("delete its volumes and their data too"),
    accept: acceptParam("own_writes"),
  }),
  sends: "events",
});

export const listNodeDangers = endpoint("GET /v1/nodes/{ref}/dangers", {
  summary: "The dangers of draining or removing a node",
  access: "admin",
  query: z.strictObject({
    remove: booleanParam("those of a removal, instead of a drain"),
    volumes: booleanParam("the removal deletes the node's volumes"),
    force: booleanParam("the removal does not wait for a host that does not answer"),
    moved: z.string().optional().describe("the volumes that move away before the drain, separated by commas"),
  }),
  answer: z.array(dangerSchema),
});

export const listRemovedNodes = endpoint("GET /v1/removed-nodes", {
  summary: "Lists removed nodes whose hosts still need cleanup or hold data that services need",
  access: "read",
  answer: z.array(removedNodeSchema),
});

export const abandonRemovedNode = endpoint("DELETE /v1/removed-nodes/{ref}", {
  summary: "Abandons the host of a removed node: it is not cleaned up, and no data is deleted there",
  access: "admin",
});

export const confirmDead = endpoint("POST /v1/nodes/{ref}/confirm-dead", {
  summary: "Confirms that a node is dead, so that its tasks are replaced at once",
  access: "admin",
  ifMatch: true,
  answer: nodeSchema,
  etag: true,
});

export const adoptFolder = endpoint("POST /v1/nodes/{ref}/adopt-folder", {
  summary: "Lets tasks start with whatever the node has in a folder, although the data that they had there is gone",
  access: "admin",
  body: z.strictObject({ path: z.string().startsWith("/").max(4_096) }),
  answer: nodeSchema,
});

export const confirmUnknownHostDead = endpoint("POST /v1/unknown-hosts/{ref}/confirm-dead", {
  summary:
    "Confirms that an unknown host is dead, so that volumes no longer wait for it. A host is unknown if it joined after the restored backup was made",
  access: "admin",
});

export const listNodeTasks = endpoint("GET /v1/nodes/{ref}/tasks", {
  summary: "Lists the current tasks of a node",
  access: "read",
  answer: z.array(taskSchema),
  isCached: true,
});

export const checkNode = endpoint("POST /v1/nodes/{ref}/check", {
  summary: "Tests the mesh connection from one node to another, and reports its problems",
  access: "admin",
  query: z.strictObject({
    peer: z.string().min(1).max(63).openapi({ description: "the other node: name, ID or start of the ID" }),
    throughput: booleanParam("measure the throughput by saturating the connection for one second"),
  }),
  answer: peerCheckSchema,
});

export const getNodeState = endpoint("GET /v1/nodes/{ref}/state", {
  summary: "The stored and observed state of a node's agent, for debugging",
  access: "admin",
  answer: z.unknown(),
});
