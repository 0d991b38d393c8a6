// Defines the API schemas and endpoints for the standby coordinator, which has a copy of all data and takes over when
// the primary coordinator fails. docs/standby.md explains the roles.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { integer, optional, text } from "../base/response-fields.ts";

/** `address` is where the cluster reaches the host's SSH server, and `hostKey` has the form "type base64". */
const coordinatorHostSchema = z.object({ node: text, address: text, hostKey: text });
export type CoordinatorHostView = Infer<typeof coordinatorHostSchema>;

const standbySchema = z
  .object({
    /**
     * `none`: there is no standby. `protected`: any one machine may fail. `unprotected`: a primary is active, but if it
     * fails, a user must start the takeover. `waiting`: the responding coordinator knows of no active primary.
     */
    state: z.enum(["none", "protected", "unprotected", "waiting"]),
    /** True if each acknowledged change is on the disks of both the primary and the standby. */
    isPaired: z.boolean(),
    /**
     * The name of the node that has each role, if the responding coordinator knows it. The witness is the node that
     * decides which coordinator continues when the two lose contact.
     */
    primary: optional(text),
    standby: optional(text),
    witness: optional(text),
    /** The hosts of the primary and then of a standby. Absent unless a primary answers whose machine is a node. */
    hosts: optional(z.array(coordinatorHostSchema)),
    /** The responding coordinator: the primary, unless the state is `waiting`. */
    answeredBy: optional(text),
    /** Increases each time one of the two coordinators continues without the other. */
    term: optional(integer),
    /** Why the state is `unprotected` or `waiting`. `kind` is a stable code, such as `no_witness` or `copying`. */
    problem: optional(z.object({ kind: text, message: text, command: optional(text) })),
    /** The nodes that the primary reaches over SSH, but the standby does not. */
    unreachedByStandby: z.array(text),
    /**
     * Set from the removal of a failed standby until a new one is installed, or a user accepts that there is none.
     * `isReplaced` says that a fresh host has taken the place of that node.
     */
    lostStandby: optional(z.object({ node: text, isReplaced: z.boolean() })),
  })
  .openapi("Standby");
export type StandbyView = Infer<typeof standbySchema>;

const memberSchema = z
  .object({
    role: z.enum(["primary", "standby"]),
    nodeId: text,
    node: text,
    /** The davit build that runs on this node. Absent if the node's agent does not answer. */
    installation: optional(
      z.object({
        /** The version and the SHA-256 of the running binary. Both are empty if the service does not run. */
        version: text,
        sha256: text,
        /** True if the Debian package is installed, so that only apt can replace the binary. */
        isPackaged: z.boolean(),
      }),
    ),
  })
  .openapi("StandbyMember");
export type MemberView = Infer<typeof memberSchema>;

const nodeRef = z.string().min(1).max(255);

const standbyRequestSchema = z
  .strictObject({
    /** The name or ID of the node that will run the standby. This node receives all keys of the cluster. */
    node: nodeRef,
    /** The node that decides which coordinator continues when the two lose contact. Default: davit chooses a node. */
    witness: optional(nodeRef),
  })
  .openapi("StandbyRequest");
export type StandbyRequest = Infer<typeof standbyRequestSchema>;

export const getStandby = endpoint("GET /v1/standby", {
  summary:
    "The roles of primary, standby and witness, and whether the cluster is protected. Without a primary, only a member's own socket answers",
  access: "read",
  answer: standbySchema,
});

export const listStandbyMembers = endpoint("GET /v1/standby/members", {
  summary:
    "The builds of davit that the primary and the standby run, as their agents find them. Empty without a standby",
  access: "admin",
  answer: z.array(memberSchema),
});

export const addStandby = endpoint("POST /v1/standby", {
  summary: "Installs a standby coordinator on a node, which then copies the data. Streams progress events",
  access: "admin",
  body: standbyRequestSchema,
  sends: "events",
});

export const switchStandby = endpoint("POST /v1/standby/switch", {
  summary: "Makes the standby the primary. Answers with the roles before the switch, which follows at once",
  access: "admin",
  answer: standbySchema,
});

export const acceptStandbyState = endpoint("POST /v1/standby/accept", {
  summary: "Accepts that the cluster has lost its standby, or has no third node for a witness, and ends that problem",
  access: "admin",
  answer: standbySchema,
});

export const removeStandby = endpoint("DELETE /v1/standby/{ref}", {
  summary: "Removes the standby coordinator and its data from a node, which stays a node. Streams progress events",
  access: "admin",
  sends: "events",
});
