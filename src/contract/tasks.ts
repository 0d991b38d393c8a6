// Defines the API schemas and endpoints for tasks: listing them, reading their logs, running commands in their
// containers, and rebalancing them.

import { z } from "@hono/zod-openapi";
import { optional, text, time, whole } from "./answer-fields.ts";
import { endpoint, flag, number } from "./endpoint.ts";
import { short } from "./fields.ts";
import { TASK_STATES } from "./words.ts";
import type { Of } from "./of.ts";

export const hostPort = z.object({
  hostIp: optional(text),
  published: whole,
  target: whole,
  protocol: z.enum(["tcp", "udp"]),
});

export const taskSchema = z
  .object({
    id: text,
    /** `web.1`, or `api.<node>` for global services. */
    name: text,
    serviceId: text,
    service: text,
    stack: optional(text),
    slot: whole,
    specVersion: whole,
    image: text,
    desired: z.enum(["running", "shutdown", "remove"]),
    desiredReason: text,
    state: z.enum(TASK_STATES),
    stateAt: time,
    attempt: whole,
    /** Why the task is not running normally, for example because it is waiting, has failed, or its node is lost. */
    reason: text,
    healthy: optional(z.boolean()),
    exitCode: optional(whole),
    nodeId: optional(text),
    node: optional(text),
    /** Set if the task's node is not responding: when it was last seen. `state` may then be stale. */
    unseenSince: optional(time),
    address: optional(text),
    hostPorts: z.array(hostPort),
    /** The IDs of the generic resources that the task holds exclusively on its node. */
    generic: optional(z.record(z.string(), z.array(z.string()))),
    volumes: z.array(text),
    weight: z.number(),
    containerId: optional(text),
    lastOutput: optional(text),
    probeAnswer: optional(text),
    createdAt: time,
  })
  .openapi("Task");
export type TaskView = Of<typeof taskSchema>;

export type LogLine = {
  readonly task: string;
  readonly node: string;
  readonly stream: "stdout" | "stderr";
  readonly at: string;
  readonly text: string;
};

/** A notice in a log stream, for example that a node is unreachable. */
export type LogNote = { readonly message: string };

export type LogMessage = ({ readonly kind: "line" } & LogLine) | ({ readonly kind: "note" } & LogNote);

/** The query parameters of all log endpoints. */
export const logQuery = z.strictObject({
  follow: flag("follow new lines"),
  tail: number("only the last N lines of each task"),
  since: z.exactOptional(z.iso.datetime({ offset: true }).openapi({ description: "only lines after this time" })),
});

const filter = z.exactOptional(z.string().max(255));

export const listTasks = endpoint("GET /v1/tasks", {
  summary: "Lists the tasks",
  access: "read",
  query: z.strictObject({ node: filter, service: filter, stack: filter, all: flag("include ended tasks") }),
  answer: z.array(taskSchema),
  isCached: true,
});

export const getTask = endpoint("GET /v1/tasks/{ref}", {
  summary: "One task",
  access: "read",
  answer: taskSchema,
  isCached: true,
});

export const getTaskLogs = endpoint("GET /v1/tasks/{ref}/logs", {
  summary: "Logs of one task: events `log` and `note`",
  access: "read",
  query: logQuery,
  sends: "events",
});

export const execInTask = endpoint("GET /v1/tasks/{ref}/exec", {
  summary:
    "Runs a command in the container of a task, over a WebSocket. Each binary message is a frame: 1 byte type, 4 bytes length, payload",
  access: "deploy",
  query: z.strictObject({
    argv: z.string().max(65_536).openapi({ description: "JSON list of strings" }),
    tty: flag("allocate a terminal"),
    cols: number("width of the terminal"),
    rows: number("height of the terminal"),
    user: z.exactOptional(z.string().max(255)),
    workdir: z.exactOptional(z.string().max(4_096)),
  }),
  sends: "socket",
});

const rebalanceSchema = z
  .object({
    dryRun: z.boolean(),
    revision: whole,
    moves: z.array(
      z.object({
        service: text,
        serviceId: text,
        task: text,
        taskId: text,
        from: text,
        to: text,
        nodeId: text,
        /** The reason for the move, such as "tasks of the same version: 3 there, 1 on n4". */
        why: text,
      }),
    ),
    /** The services whose tasks were candidates but are not moved, each with the reason. */
    stays: z.array(z.object({ service: text, reason: text })),
  })
  .openapi("Rebalance");
/** The tasks that a rebalance moves, and why others are not moved. */
export type RebalanceView = Of<typeof rebalanceSchema>;
export type MoveView = RebalanceView["moves"][number];

/**
 * `moves` limits the rebalance to the moves that the user has reviewed. If absent, the moves are computed from the
 * current state.
 */
const rebalanceRequestSchema = z
  .strictObject({ moves: optional(z.array(z.strictObject({ taskId: short, nodeId: short })).max(10_000)) })
  .openapi("RebalanceRequest");

export const rebalanceNodes = endpoint("POST /v1/rebalance", {
  summary: "Moves tasks to spread them more evenly. Each replacement starts before the old task stops",
  access: "admin",
  query: z.strictObject({ dryRun: flag("only show the plan") }),
  body: rebalanceRequestSchema,
  answer: rebalanceSchema,
});
