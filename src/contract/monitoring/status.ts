// Defines the API schemas and the endpoint for the cluster's status: its problems and the coordinator's controllers.
// These problems are unrelated to `problem.ts`, which defines the body of error responses.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, integer, timestamp } from "../base/response-fields.ts";
import { failureCauseSchema } from "../services/services.ts";
import { backupOperationSchema, protectionSchema } from "../volumes/backups.ts";
import { controllerStatusSchema } from "./controllers.ts";

const subjectSchema = z
  .object({
    kind: z.enum([
      "node",
      "service",
      "job",
      "volume",
      "certificate",
      "controller",
      "coordinator",
      "token",
      "channel",
      "registry",
    ]),
    id: text,
    name: text,
    stack: optional(text),
  })
  .openapi("ProblemSubject");

function problemVariant<const Kind extends string, Fields extends z.ZodRawShape>(kind: Kind, fields: Fields) {
  return z.object({
    /** Stays the same while the problem lasts, even if its severity or its texts change. */
    id: text,
    kind: z.literal(kind),
    severity: z.enum(["error", "warning"]),
    subject: subjectSchema,
    /** A phrase that follows the subject's name, such as "does not run". */
    summary: text,
    /** The cause in detail. Empty if only the summary is known. */
    reason: text,
    remedy: text,
    /** For a problem of a service, job or volume: the node whose outage or full disk causes it. */
    causedByNode: optional(z.object({ id: text, name: text })),
    ...fields,
  });
}

const clusterProblemSchema = z
  .discriminatedUnion("kind", [
    problemVariant("node_down", { presence: z.enum(["silent", "lost", "confirmed dead"]) }),
    problemVariant("node_needs_upgrade", {}),
    problemVariant("node_agent_outdated", {}),
    problemVariant("node_refuses_coordinator", {}),
    problemVariant("node_engine_down", {}),
    problemVariant("node_degraded", {}),
    problemVariant("node_disk_low", {}),
    problemVariant("node_memory_low", {}),
    problemVariant("node_mesh_down", {}),
    problemVariant("node_ingress_down", {}),
    problemVariant("node_gateway_unreachable", {}),
    problemVariant("service_degraded", {
      cause: failureCauseSchema,
      taskId: optional(text),
      /** Set while a task keeps failing and being restarted, also in the moments when it runs. */
      isCrashLoop: optional(z.literal(true)),
      /** Set while an update is paused because it has failed. */
      hasFailedUpdate: optional(z.literal(true)),
    }),
    problemVariant("service_out_of_memory", {}),
    problemVariant("service_starting", {}),
    problemVariant("service_rolled_back", {
      /** A task of the failed version that has logs. */
      taskId: optional(text),
    }),
    problemVariant("deployment_failed", {}),
    problemVariant("data_rollback_waiting", {}),
    problemVariant("service_answers_errors", {
      /** The routes whose answers nearly all have a 5xx status, each as host and path. */
      routes: z.array(text),
    }),
    problemVariant("service_adopted", {}),
    problemVariant("service_in_maintenance", {}),
    problemVariant("service_data_at_risk", {}),
    problemVariant("service_shares_database", {}),
    problemVariant("service_apart", {}),
    problemVariant("service_on_one_node", {}),
    problemVariant("service_at_maximum", {}),
    problemVariant("service_without_room", {}),
    problemVariant("service_load_unknown", {}),
    problemVariant("job_runs_skipped", { run: integer }),
    problemVariant("job_runs_cancelled", {}),
    problemVariant("job_blocked", { cause: failureCauseSchema, taskId: text }),
    problemVariant("job_failed", { run: integer }),
    problemVariant("volume_node_removed", { nodes: z.array(text) }),
    problemVariant("volume_on_hold", {}),
    problemVariant("volume_data_missing", {}),
    problemVariant("volume_data_outside", {}),
    problemVariant("volume_copy_kept", {}),
    problemVariant("volume_old_copy_has_writes", {}),
    problemVariant("volume_backup_has_writes", {}),
    problemVariant("volume_copy_unplaced", {}),
    problemVariant("volume_move_failed", {}),
    problemVariant("volume_copy_failed", {}),
    problemVariant("volume_deletion_failed", {}),
    problemVariant("volume_backup_blocked", {}),
    problemVariant("volume_backup_degraded", {}),
    problemVariant("volume_backup_missing", {}),
    problemVariant("volume_backup_lacks_key", {}),
    problemVariant("volume_backup_on_own_node", {}),
    problemVariant("volume_backup_failed", { operation: backupOperationSchema }),
    problemVariant("volume_backup_overdue", { operation: backupOperationSchema }),
    problemVariant("volume_restore_pending", {}),
    problemVariant("certificate_not_issued", {}),
    problemVariant("certificate_expiring", {}),
    problemVariant("registry_login_refused", {}),
    problemVariant("token_expiring", {}),
    problemVariant("token_lacks_grants", { grants: z.array(text) }),
    problemVariant("coordinator_disk_low", {}),
    problemVariant("coordinator_store_failing", {}),
    problemVariant("coordinator_unprotected", {}),
    problemVariant("coordinator_restored", {}),
    problemVariant("backup_failed", {}),
    problemVariant("backup_overdue", {}),
    problemVariant("backup_degraded", {}),
    problemVariant("data_without_backup", {}),
    problemVariant("rebuild_incomplete", {}),
    problemVariant("coordinator_lacks_changes", {}),
    problemVariant("channel_failing", {}),
    problemVariant("controller_failing", { failures: integer }),
  ])
  .openapi("ClusterProblem");
/**
 * A problem of the cluster. Programs should rely on `kind` and the fields of that kind. The texts are for people and
 * may change. The `presence` value `silent` means that a node is not responding but does not count as lost yet. The
 * kind `service_adopted` means that the service's version was rebuilt from its running tasks during a restore.
 */
export type ClusterProblem = Infer<typeof clusterProblemSchema>;

export const clusterProblemsSchema = z.array(clusterProblemSchema);

const hostDataSchema = z
  .object({
    kind: z.enum(["host_folder", "image_volume"]),
    /** On the host for a folder, and in the container for an image's volume. */
    path: text,
    /** One of the services that write there. */
    service: text,
    nodes: z.array(text),
  })
  .openapi("HostData");
export type HostDataView = Infer<typeof hostDataSchema>;

const statusSchema = z
  .object({
    /**
     * The stack that the caller's token is limited to. If set, `problems` has only that stack's problems, and
     * `controllers` is empty.
     */
    stack: optional(text),
    problems: clusterProblemsSchema,
    /** The stacks that are frozen because they are idle, which is no problem. Absent if there are none. */
    asleepStacks: optional(z.array(text)),
    /** The names of the volumes whose data has no backup. That is a problem only after a day. Absent if there are none. */
    volumesWithoutBackup: optional(z.array(text)),
    /** Data outside of volumes, which has no backup either. Absent if there is none. */
    hostDataWithoutBackup: optional(z.array(hostDataSchema)),
    /** All data outside of volumes that a service writes, and what protects it. Absent if there is none. */
    hostData: optional(z.array(hostDataSchema.extend({ protection: protectionSchema }))),
    /** Set if the whole cluster is backed up. `lastAt` is absent unless the last run has written its index. */
    backup: optional(z.object({ repository: text, lastAt: optional(timestamp) })),
    controllers: z.array(controllerStatusSchema),
  })
  .openapi("Status");
export type StatusView = Infer<typeof statusSchema>;

export const getStatus = endpoint("GET /v1/status", {
  summary: "The problems of the cluster, errors first, and each controller with its last result",
  access: "read",
  answer: statusSchema,
});

export const dismissRestoreWarnings = endpoint("DELETE /v1/restore-warnings", {
  summary: "Ends the problems that a restore of the coordinator has left, and names what was still missing",
  access: "admin",
  answer: z.object({ unresolved: z.array(text) }).openapi("DismissedRestore"),
});
