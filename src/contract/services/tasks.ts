// Defines the API schemas and endpoints for tasks: listing them, reading their logs, running commands in their
// containers, and rebalancing them.

import { z } from "@hono/zod-openapi";
import { TASK_FAILURE_CAUSES, TASK_STATES } from "../base/constants.ts";
import { endpoint, booleanParam, integerParam } from "../base/endpoint.ts";
import { shortText } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp, integer } from "../base/response-fields.ts";

export const hostPortSchema = z.object({
  hostIp: optional(text),
  published: integer,
  target: integer,
  protocol: z.enum(["tcp", "udp"]),
});

/**
 * A task in API responses. `slot` is its replica number. After a failure, `lastOutput` has its last lines of output,
 * and `probeAnswer` the last response to its health check.
 */
export const taskSchema = z
  .object({
    id: text,
    /** `web.1`, or `api.<node>` for global services. */
    name: text,
    serviceId: text,
    service: text,
    stack: optional(text),
    slot: integer,
    /** The number of the job run that the task belongs to. */
    run: optional(integer),
    specVersion: integer,
    /**
     * Set if the task does not have the current settings of its service, or was created before a user restarted the
     * service.
     */
    isOutdated: optional(z.literal(true)),
    image: text,
    desired: z.enum(["running", "shutdown", "remove"]),
    /** Why the task has its `desired` state. */
    desiredReason: text,
    state: z.enum(TASK_STATES),
    stateAt: timestamp,
    /** The number of the current attempt. Each restart of the task's container is a new attempt. */
    attempt: integer,
    /** Why the task is not running normally, for example because it is waiting, has failed, or its node is lost. */
    reason: text,
    /** Why the last attempt ended. Absent once the next attempt runs, unless its health check fails. */
    failureCause: optional(z.enum(TASK_FAILURE_CAUSES)),
    /** The reason and output of the last failed attempt. Both remain set while later attempts run. */
    lastFailure: optional(z.object({ reason: text, lastOutput: optional(text) })),
    /** Set while the task is being removed from load balancing, before it is stopped. */
    isDeregistering: optional(z.literal(true)),
    /** Set if the task has ended and its restart policy allows no further attempt. */
    isExhausted: optional(z.literal(true)),
    healthy: optional(z.boolean()),
    exitCode: optional(integer),
    nodeId: optional(text),
    node: optional(text),
    /** Set if the task's node is not responding: when it was last seen. `state` may then be stale. */
    unseenSince: optional(timestamp),
    /**
     * Set if the task's node is not responding and davit has suspended failover (the replacement of tasks on
     * unreachable nodes). `state` may then be stale, and `healthy` is absent.
     */
    nodeSilent: optional(z.literal(true)),
    /** Set while the task is frozen, because its whole stack is idle. It still counts as running and healthy. */
    stackAsleep: optional(z.literal(true)),
    address: optional(text),
    hostPorts: z.array(hostPortSchema),
    /** The IDs of the generic resources that the task holds exclusively on its node. */
    generic: optional(z.record(z.string(), z.array(z.string()))),
    volumes: z.array(text),
    /** The task's load-balancing weight, from 0 to 100. */
    weight: z.number(),
    containerId: optional(text),
    lastOutput: optional(text),
    probeAnswer: optional(text),
    createdAt: timestamp,
  })
  .openapi("Task");
export type TaskView = Infer<typeof taskSchema>;

/** `service`, `taskId`, `attempt` and `version` are absent in access logs. */
export type LogLine = {
  /** The task's name, such as `shop_web.1`. */
  readonly task: string;
  readonly node: string;
  readonly stream: "stdout" | "stderr";
  /** The node's time in UTC, with nanoseconds. Pass it unchanged as `since` or `until` to continue at this line. */
  readonly at: string;
  readonly text: string;
  readonly service?: string;
  readonly taskId?: string;
  readonly attempt?: number;
  readonly version?: number;
};

/** A notice in a log stream. With `node`, it is a warning that lines of that node are missing. */
export type LogNote = { readonly message: string; readonly node?: string };

export type LogMessage = ({ readonly kind: "line" } & LogLine) | ({ readonly kind: "note" } & LogNote);

const timeParam = (description: string) => z.exactOptional(z.iso.datetime({ offset: true }).openapi({ description }));

const positiveParam = (max: number, description: string) =>
  z.exactOptional(z.coerce.number().pipe(z.int().min(1).max(max)).openapi({ type: "integer", description }));

/** The query parameters of the access log. */
export const accessLogQuery = z.strictObject({
  follow: booleanParam("follow new lines"),
  tail: integerParam("only the last N lines of each task"),
  since: timeParam("only lines after this time"),
});

/**
 * The query parameters of the logs of containers. With `all`, `since`, `until`, `grep`, `task` or `attempt`, all logs
 * that the nodes keep are read. Otherwise, only the last two attempts of the current tasks are read. Past lines are
 * sorted by time. `tail` and `last` count the lines that pass the filters.
 */
export const logQuery = accessLogQuery.extend({
  until: timeParam("only lines before this time; cannot be combined with `follow`"),
  grep: z.exactOptional(
    z.string().min(1).max(1_000).openapi({ description: "only lines that match this JavaScript regular expression" }),
  ),
  ignoreCase: booleanParam("`grep` ignores the difference between upper and lower case"),
  all: booleanParam("include all earlier attempts, and tasks that have ended or were removed"),
  last: positiveParam(10_000, "only the newest N lines of all tasks together, at most 10000"),
  task: z.exactOptional(
    z.string().min(1).max(255).openapi({ description: "only this task: its name, its ID or the start of its ID" }),
  ),
  attempt: positiveParam(1_000_000_000, "only this attempt; cannot be combined with `follow`"),
});
export type LogQuery = Infer<typeof logQuery>;

const filterParam = z.exactOptional(z.string().max(255));

export const listTasks = endpoint("GET /v1/tasks", {
  summary: "Lists the tasks",
  access: "read",
  query: z.strictObject({
    node: filterParam,
    service: filterParam,
    stack: filterParam,
    all: booleanParam("include ended tasks"),
  }),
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
  summary: "Logs of one task: server-sent events of the types `log` and `note`",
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
    env: z.exactOptional(
      z.string().max(65_536).openapi({ description: "more environment variables, as a JSON object" }),
    ),
    tty: booleanParam("allocate a terminal"),
    cols: integerParam("width of the terminal"),
    rows: integerParam("height of the terminal"),
    user: z.exactOptional(z.string().max(255)),
    workdir: z.exactOptional(z.string().max(4_096)),
  }),
  sends: "socket",
});

const rebalanceSchema = z
  .object({
    dryRun: z.boolean(),
    revision: integer,
    moves: z.array(
      z.object({
        service: text,
        serviceId: text,
        task: text,
        taskId: text,
        from: text,
        to: text,
        nodeId: text,
        /**
         * The reason for the move, such as "tasks of the same version: 3 there, 1 on n4", where "there" is the task's
         * current node.
         */
        why: text,
      }),
    ),
    /** The services whose tasks were candidates but are not moved, each with the reason. */
    stays: z.array(z.object({ service: text, reason: text })),
  })
  .openapi("Rebalance");
/** The tasks that a rebalance moves, and why others are not moved. */
export type RebalanceView = Infer<typeof rebalanceSchema>;
export type MoveView = RebalanceView["moves"][number];

/**
 * `moves` limits the rebalance to the moves that the user has reviewed. If absent, the moves are computed from the
 * current state.
 */
const rebalanceRequestSchema = z
  .strictObject({ moves: optional(z.array(z.strictObject({ taskId: shortText, nodeId: shortText })).max(10_000)) })
  .openapi("RebalanceRequest");

export const rebalanceNodes = endpoint("POST /v1/rebalance", {
  summary: "Moves tasks to spread them more evenly. Each replacement starts before the old task stops",
  access: "admin",
  query: z.strictObject({ dryRun: booleanParam("only show the plan") }),
  body: rebalanceRequestSchema,
  answer: rebalanceSchema,
});
