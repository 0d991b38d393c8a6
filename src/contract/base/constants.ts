// Defines the constants and limits that the API schemas share with the rest of the code. This file imports no package,
// so the agent and the CLI can load it at run time. They import only types from the other files in `src/contract`.

export const NODE_CONDITIONS = ["engine", "disk", "memory", "mesh", "ingress"] as const;
export const DEPENDENCY_CONDITIONS = ["service_started", "service_healthy", "service_completed_successfully"] as const;
export const CONSTRAINT_OPERATORS = ["==", "!=", "in", "notin", "exists", "!exists", "<", "<=", ">", ">="] as const;
export const PLACEMENT_STRATEGIES = ["spread", "binpack"] as const;
export const NOTIFICATION_CHANNEL_KINDS = ["webhook", "ntfy", "slack", "discord", "telegram", "email", "ping"] as const;
export type NotificationChannelKind = (typeof NOTIFICATION_CHANNEL_KINDS)[number];
/** The timing fields of a health check, which can be overridden individually. */
export const HEALTH_TIMING_FIELDS = ["intervalMs", "timeoutMs", "retries", "startPeriodMs", "startIntervalMs"] as const;
/** More frequent health checks would keep a node busy. */
export const MIN_HEALTH_DURATION_MS = 100;

/**
 * The kinds of health checks and their fields. A kind with a port is probed over the network. Each kind also needs a
 * parser (compose/x-davit/health.ts), an implementation (workers/agent/tasks/probes.ts) and a Kubernetes mapping
 * (kubernetes/pod/probes.ts).
 */
export const PROBES = {
  /** The image's own HEALTHCHECK if it has one, and no check otherwise. */
  image: { fields: {} },
  none: { fields: {} },
  command: { fields: { argv: "texts" } },
  shell: { fields: { command: "text" } },
  http: { fields: { port: "count", path: "text" } },
  tcp: { fields: { port: "count" } },
  /** The standard gRPC health service. An empty `service` checks the server as a whole. */
  grpc: { fields: { port: "count", service: "text" } },
} as const;

/** Maximum size of a config. Larger files belong in an image or a volume. */
export const MAX_CONFIG_BYTES = 500 * 1024;
/** Size limit of a secret. A secret must be smaller than this. */
export const MAX_SECRET_BYTES = 500 * 1024;

/** The states of a task, in lifecycle order. Within one attempt, a task only moves to later states. */
export const TASK_STATES = [
  "new",
  "pending",
  "assigned",
  "accepted",
  "preparing",
  "ready",
  "starting",
  "running",
  "complete",
  "shutdown",
  "failed",
  "rejected",
  "remove",
] as const;
export type TaskState = (typeof TASK_STATES)[number];

/** The states of a rollout. In "watching", all new tasks are healthy and are still being monitored for failures. */
export const ROLLOUT_STATES = [
  /**
   * New tasks run beside all the old tasks until the rollout is promoted (allowed to continue). The new tasks are the
   * canaries, or the full new set in a blue-green rollout.
   */
  "trial",
  /** Blue-green: the new tasks receive the traffic, and the old ones are kept for a rollback. */
  "switched",
  "updating",
  "watching",
  "paused",
  "completed",
  "rolling_back",
  "rollback_paused",
  "rolled_back",
  "superseded",
] as const;
export type RolloutState = (typeof ROLLOUT_STATES)[number];

/**
 * The specific cause of an error. A client can react to it, for example by asking for a password. Most errors have no
 * kind. Kinds are part of the public API, like error codes.
 */
export type ErrorKind =
  /** A refusal for dangers has the kind of the first one. */
  | DangerKind
  | "host_key_unknown"
  | "host_key_changed"
  | "host_unreachable"
  | "no_ssh_key"
  | "ssh_keys_refused"
  | "sudo_password_needed"
  | "sudo_password_wrong"
  | "already_node"
  /** The host is a node of another cluster, and no coordinator is connected to it. */
  | "abandoned_node"
  /** A node's disk has no space for the data of a volume. */
  | "no_space"
  /** Like `no_space`, but the new data would fit if the volume's existing data on that node were deleted. */
  | "no_space_for_both"
  /** No other node can take a volume and run its services. */
  | "no_suitable_node"
  /** The stack is being backed up before its update. The first detail names it. */
  | "backup_pending"
  /** A backup was refused, because a new or empty volume could displace earlier backups. */
  | "backup_refused"
  /** Like `backup_refused`, where the backups are those of an earlier volume with the same name. */
  | "earlier_backups"
  /** restic cannot even write its lock, so the repository's disk is probably full. */
  | "repository_takes_no_writes"
  /** `--delete-previous` has deleted nothing, because the data has been used or changed since the command. */
  | "data_changed"
  /** An import has failed after `--delete-previous` has deleted the data. */
  | "previous_data_deleted"
  /** The staging volume with the new data no longer exists. */
  | "staged_data_missing"
  /** A snapshot lacks the layout of davit's backups. This shows only after the snapshot has been restored. */
  | "foreign_layout"
  /** Replaced data must first move to its volume's node, or other volumes would go back to old copies. */
  | "move_needed"
  /** A standby is being added or removed. */
  | "standby_busy"
  /** The files of a function cannot be collected. */
  | "files_not_sent"
  /** The coordinator that got the request is not the primary, and cannot reach a primary. Nothing was done. */
  | "no_primary";

/**
 * Why an attempt of a task has ended. `image_unknown` means that the registry lacks the image or denies access, so
 * the pull fails on every node. `container_runtime` means that runc or containerd failed to start the container.
 * `host_memory` and `disk_full` mean that it was ended for using up the memory or the disk of its host.
 */
export const TASK_FAILURE_CAUSES = [
  "image_unknown",
  "image_pull",
  "volume",
  "container_runtime",
  "container_start",
  "health_check",
  "external_stop",
  "host_memory",
  "disk_full",
  "exit",
] as const;
export type TaskFailureCause = (typeof TASK_FAILURE_CAUSES)[number];

/**
 * What a node's network error is about. `rejected`: among other things, the proxy has rejected a route or certificate.
 * `awaits_reload`: nothing is wrong, but changes wait for the proxy's next reload.
 */
export const INGRESS_FAULTS = ["rejected", "awaits_reload"] as const;
export type IngressFault = (typeof INGRESS_FAULTS)[number];

/** Error codes are part of the public API: add new ones, but never rename one. */
export type ErrorCode =
  | "invalid_input"
  | "not_found"
  | "ambiguous"
  | "already_exists"
  | "out_of_sequence"
  | "conflict"
  | "in_use"
  | "not_supported"
  | "not_yet"
  | "unauthenticated"
  | "forbidden"
  | "forked_history"
  | "unavailable"
  | "timeout"
  | "too_large"
  | "too_many"
  | "unplaceable"
  | "rollout_failed"
  | "ssh_failed"
  | "preflight_failed"
  | "bootstrap_failed"
  | "engine_failed"
  | "storage_failed"
  | "internal";

/** The limits that an admin can change. src/core/model/access/limits.ts has their defaults. */
export const LIMIT_NAMES = [
  "tasks",
  "ports",
  "routes",
  "rules",
  "volumes",
  "specifications",
  "images",
  "uploads",
  "cpus",
  "memory",
] as const;
export type LimitName = (typeof LIMIT_NAMES)[number];

/**
 * The prefix of the config IDs that users with the role `viewer` see. Unlike the real IDs, these IDs cannot be computed
 * from a config's content.
 */
export const REDACTED_ID_PREFIX = "keyed:";

/** The values of `node.role` in placement constraints. A role has no other effect. */
export const NODE_ROLES = ["manager", "worker"] as const;

/** A stack records at most this many Git remotes of its project. Most checkouts have one or two. */
export const MAX_PROJECT_REMOTES = 8;

/** Names the person behind a request to the socket, URL-encoded. It is shown in histories, and grants nothing. */
export const PERSON_HEADER = "davit-person";

/** What a stack records of its env files. The limits keep its record small. */
export const RECORDED_ENV_LIMITS = { files: 20, variables: 500, nameChars: 100 } as const;

/**
 * For a request that needs a backup of its stack first. `skip` goes on without one. `report` starts it, and refuses the
 * request with the kind `backup_pending` until it is done.
 */
export const BACKUP_HEADER = "davit-backup";

/** Present if the request is repeated after its backup. Any other request does not use a backup that has ended. */
export const BACKUP_FOLLOWED_HEADER = "davit-backup-followed";

/** The IDs of the dangers to which a request agrees, separated by commas. */
export const CONSENT_HEADER = "davit-consent";

/** The kinds of harm that a command may do although its words do not name it. They are part of the public interface. */
export type DangerKind =
  /** The stack that has the folder's name was deployed from another project. */
  | "other_project"
  /** The Compose file has nothing in common with its stack. */
  | "stack_replaced"
  | "other_env_files"
  /** A line of an env file is gone, and a service has its value. */
  | "value_lost"
  | "older_commit"
  /** An image with an env file or a secret would go to a registry. */
  | "secret_in_image"
  /** The backup before an update has failed. */
  | "no_backup"
  /** A new volume would start empty, although there are backups of it. */
  | "backups_not_restored"
  /** A service would no longer find its data at the path that has it now. */
  | "data_left_behind"
  /** Both the user and a task have changed a file of a local folder, so the edit would not arrive. */
  | "edit_conflict"
  /** A short name on a shared network would lead to another stack. */
  | "name_leads_elsewhere"
  /** A deployment would remove a service that another one still calls. */
  | "name_lost"
  | "database_port_public"
  /** A confined token's pattern covers a new stack that is no preview. */
  | "open_to_token"
  /** A stack's removal would let a preview's expiry delete a volume that the stack has used. */
  | "data_expires"
  /** A rollback would undo more than the last deployment, or remove a service with data. */
  | "rollback_goes_further"
  /** A rollback with data would leave some data at its newer state. */
  | "mixed_data"
  /** A replica or a one-off container would be a second server on the directory of a database. */
  | "shared_database"
  /** A service would start on data to which a container writes that davit does not manage, or another stack. */
  | "data_in_use"
  /** A new stack would start empty, and is an earlier one under another name. */
  | "stack_renamed"
  /** No node would be left that can run a service. */
  | "service_stops"
  /** Data or backups would stay on a node that their service leaves, or that is removed. */
  | "data_stays_on_node"
  /** The volumes of a removed node may hold data that exists nowhere else. */
  | "only_data_deleted"
  /** The second copy to promote is empty, or lacks much of the data. */
  | "outdated_copy"
  /** Volumes that the command does not name would go back to older data too. */
  | "other_volumes_go_back"
  /** The command replaces all settings, and names only some of them. */
  | "settings_dropped"
  /** The user's private SSH keys would go to the coordinator. */
  | "ssh_keys_sent"
  /** `davit backup now` would write the cluster's keys to a file, and save no data. */
  | "keys_instead_of_data";

/** The limit for the Compose file that a deployment keeps. The largest published files are under 100 KB. */
export const MAX_COMPOSE_FILE_BYTES = 1024 * 1024;

/** The names of entries in the response with a stack's data. */
export const DATA_ENTRIES = { list: "data.json", end: "end", waiting: "waiting", failure: "failure.json" } as const;
/** How often an export tries to read a stack's data at one moment. Each attempt may pause its services. */
export const MAX_EXPORT_ATTEMPTS = 3;
