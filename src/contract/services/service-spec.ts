// Defines the specification (the desired state) of a stack and its services. Durations are in milliseconds, sizes in
// bytes and CPUs in cores. An unknown field is never ignored: it causes an error that names the field. core/commands
// validates the values; after that, a specification is trusted.

import { z } from "@hono/zod-openapi";
import { MAX_PROJECT_REMOTES, RECORDED_ENV_LIMITS } from "../base/constants.ts";
import {
  CONSTRAINT_OPERATORS,
  DEPENDENCY_CONDITIONS,
  HEALTH_TIMING_FIELDS,
  PLACEMENT_STRATEGIES,
} from "../base/constants.ts";
import { bytes, count, durationMs, MAX_ITEMS, optional, text, textMap, texts } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { configFileSchema, containerSchema, secretInputSchema, healthSchema } from "./container.ts";
import { ingressSpecSchema } from "./ingress-spec.ts";
import { policySchema } from "./update-policy.ts";

export const labelsSchema = textMap;
export type Labels = Infer<typeof labelsSchema>;

export const modeSchema = z
  .discriminatedUnion("kind", [
    z.strictObject({ kind: z.literal("replicated"), replicas: z.number() }),
    z.strictObject({ kind: z.literal("global") }),
    z.strictObject({ kind: z.literal("replicated-job"), completions: count, concurrency: count }),
    z.strictObject({ kind: z.literal("global-job") }),
  ])
  .openapi("ServiceMode");
export type ServiceMode = Infer<typeof modeSchema>;

const protocol = z.enum(["tcp", "udp"]);
export type PortProtocol = Infer<typeof protocol>;

export const portSchema = z.strictObject({
  target: z.int(),
  /**
   * The range of host ports; `from` equals `to` for a single port. In mode `ingress` the service gets one port of the
   * range on all nodes. In mode `host` each task gets a port of the range on its node.
   */
  published: z.strictObject({ from: z.int(), to: z.int() }),
  protocol,
  /**
   * `ingress`: every node accepts connections and balances them in the kernel. `host`: the engine binds the port on the
   * task's node.
   */
  mode: z.enum(["ingress", "host"]),
  /** Host address to bind; absent means all. */
  hostIp: optional(text),
  /** The port's names in DNS SRV records, in lower case: "http" for `_http._tcp.web`. */
  names: optional(z.array(text).max(MAX_ITEMS)),
});
export type PortSpec = Infer<typeof portSchema>;

export const resourceAmountsSchema = z.strictObject({
  cpus: z.number().min(0),
  memoryBytes: bytes,
  generic: z.record(z.string(), z.number().min(0)),
});
export type ResourceAmounts = Infer<typeof resourceAmountsSchema>;

const resourcesSchema = z.strictObject({
  /** 0 means no limit. */
  limits: z.strictObject({ cpus: z.number().min(0), memoryBytes: bytes, pids: count }),
  /** The resources that the scheduler reserves for each task. 0 means no reservation. */
  reservations: resourceAmountsSchema,
});
export type ResourceSpec = Infer<typeof resourcesSchema>;

const constraintSchema = z.strictObject({
  /**
   * One of node.id, node.hostname, node.role, node.platform.os, node.platform.arch, node.ip, node.site, node.edge,
   * node.labels.K, engine.labels.K.
   */
  attribute: text,
  operator: z.enum(CONSTRAINT_OPERATORS),
  /**
   * For == and !=, a pattern. For in and notin, patterns separated by ", ". For comparisons, a decimal number.
   * Otherwise empty.
   */
  value: text,
});
export type Constraint = Infer<typeof constraintSchema>;
export type ConstraintOperator = Constraint["operator"];

/** Selects the nodes that run tasks of a service (full name). If `required` is false, the rule is only a preference. */
const affinitySchema = z.strictObject({ service: text, required: z.boolean() });
export type Affinity = Infer<typeof affinitySchema>;
const affinities = z.array(affinitySchema).max(MAX_ITEMS);

const placementSchema = z.strictObject({
  constraints: z.array(constraintSchema).max(MAX_ITEMS),
  /** Node attributes to spread tasks over, from the coarsest to the finest. */
  spreadOver: texts,
  /** Maximum number of tasks per node. 0 means no limit. */
  maxPerNode: count,
  /** Allowed platforms, as `os/arch`. Empty means any. */
  platforms: texts,
  /** Place tasks on nodes that run tasks of these services. */
  affinity: optional(affinities),
  /** Place tasks on nodes that run no task of these services. */
  antiAffinity: optional(affinities),
  /**
   * Co-location: the full name of a replicated service. Each replica is placed on the same node as that service's
   * replica with the same number.
   */
  with: optional(text),
  /** From 0 (the default) to MAX_PRIORITY. Services with a higher priority are placed first. */
  priority: optional(count),
  /** The service's waiting tasks may evict tasks of lower priority. */
  preempt: optional(z.boolean()),
  /**
   * How eligible nodes are ranked. `spread` (the default) prefers the emptiest node; `binpack` prefers the fullest that
   * still has room.
   */
  strategy: optional(z.enum(PLACEMENT_STRATEGIES)),
});
export type PlacementSpec = Infer<typeof placementSchema>;
export type PlacementStrategy = NonNullable<PlacementSpec["strategy"]>;

const restartSchema = z.strictObject({
  condition: z.enum(["any", "on-failure", "none"]),
  /** The delay before the first restart. It doubles with each attempt, up to RESTART_DELAY_MAX_MS. */
  delayMs: durationMs,
  /** Maximum number of restarts within `windowMs`; after that, the task has exhausted its retries. 0 means no limit. */
  maxAttempts: count,
  /** The period in which restarts are counted. 0 means the task's whole lifetime. */
  windowMs: durationMs,
});
export type RestartPolicy = Infer<typeof restartSchema>;

const attachmentSchema = z.strictObject({ network: text, aliases: texts });
export type NetworkAttachment = Infer<typeof attachmentSchema>;

/** All settings that a running task depends on. Changing the template replaces tasks; other changes do not. */
const templateSchema = z.strictObject({
  container: containerSchema,
  resources: resourcesSchema,
  placement: placementSchema,
  restart: restartSchema,
  health: healthSchema,
  ports: z.array(portSchema).max(MAX_ITEMS),
  networks: z.array(attachmentSchema).max(MAX_ITEMS),
  /**
   * How long a task without a health check must run to count as healthy. The default, 1,000, is special: the task is
   * then ready as soon as it listens on its ports.
   */
  settleMs: durationMs,
  /**
   * What a node does with the task when the lease expires, which means that the node has been cut off from the
   * coordinator for too long. `keep` leaves the task running. `stop` stops the task, so that two copies of a replica
   * never run at the same time.
   */
  onLeaseLost: z.enum(["keep", "stop"]),
  /**
   * How long a node runs the task without a lease renewal, from 20 s to 1 h. Default: 60 s. Applies only with
   * `onLeaseLost: stop`.
   */
  leaseMs: optional(durationMs),
  /**
   * Set if and only if the service has `stackIdleMs`. The task is then frozen together with its stack, and runs on the
   * stack's node.
   */
  sleepsWithStack: optional(z.literal(true)),
});
export type TaskTemplate = Infer<typeof templateSchema>;

/** A cron expression of five fields (or six, with seconds first) and an IANA time zone. */
const scheduleSchema = z.strictObject({ cron: text, timezone: text });
export type JobSchedule = Infer<typeof scheduleSchema>;

export const jobSpecSchema = z.strictObject({
  schedule: optional(scheduleSchema),
  /**
   * Full names of other jobs. This job runs when all of them have succeeded since its last run. Cannot be combined with
   * a schedule.
   */
  after: texts,
  /** What to do if a run is due while another run is in progress. */
  overlap: z.enum(["forbid", "allow", "replace"]),
  /** How long after its scheduled time a run may still start. A run that misses this deadline is skipped. */
  startingDeadlineMs: durationMs,
  /** A run that takes longer fails; 0 means no limit. */
  timeoutMs: durationMs,
  /** How many ended runs are kept, with their containers' logs. */
  keptRuns: count,
});
export type JobSpec = Infer<typeof jobSpecSchema>;
export type ConcurrencyPolicy = JobSpec["overlap"];

/** A service that may connect, and the container ports that it may use. */
const allowedCallerSchema = z.strictObject({
  /** Full name of a service. */
  from: text,
  ports: z.array(z.strictObject({ port: count, protocol })).max(MAX_ITEMS),
});
export type AllowedCaller = Infer<typeof allowedCallerSchema>;

/**
 * The endpoint settings (the field `reach`): how other services connect to a service. Absent fields mean the defaults.
 * Changing these settings replaces no task.
 */
const endpointSpecSchema = z.strictObject({
  /** Additional DNS names for the service on its networks. */
  names: optional(texts),
  /** With `dnsrr`, the service has no virtual IP, and its names resolve to the addresses of its tasks. */
  endpointMode: optional(z.literal("dnsrr")),
  /**
   * With `client`, a client always reaches the same task while that task exists. If absent, tasks are chosen at random.
   */
  balance: optional(z.literal("client")),
  /** How long open connections may continue when a task is stopped deliberately. From 0 to MAX_DRAIN_MS. */
  drainMs: optional(durationMs),
  /**
   * Only these services may connect, and only to the listed ports. If absent, all members of the service's networks may
   * connect to any port.
   */
  policy: optional(z.array(allowedCallerSchema).max(MAX_ITEMS)),
});
export type EndpointSpec = Infer<typeof endpointSpecSchema>;

const dependencySchema = z.strictObject({
  /** Full name of the service. */
  service: text,
  condition: z.enum(DEPENDENCY_CONDITIONS),
  /** If false, a failed or missing dependency does not block the dependent service. */
  required: z.boolean(),
  /** Replace this service's tasks whenever the dependency's tasks are replaced. */
  restart: z.boolean(),
});
export type Dependency = Infer<typeof dependencySchema>;

/** A link: `name` is an alias for `service` (full name). */
const linkSchema = z.strictObject({ name: text, service: text });
export type ServiceLink = Infer<typeof linkSchema>;

/** Scale to zero: how a replicated service scales down when it is idle. */
const scaleSpecSchema = z.strictObject({
  /** The number of tasks while the service is idle. */
  min: count,
  /** The service scales down after this long without a connection. */
  idleMs: count,
  /** The TCP container ports on which a connection scales the service up again, in ascending order. */
  ports: z.array(count).max(MAX_ITEMS),
  /**
   * With `light`, the last task of an idle service is not stopped: its processes are paused with the cgroup freezer.
   * This setting needs a `min` of 0.
   */
  sleep: optional(z.literal("light")),
});
export type ScaleSpec = Infer<typeof scaleSpecSchema>;

/** Autoscaling: how the number of replicas follows the load. At least one target is set. */
export const autoscaleSpecSchema = z.strictObject({
  /**
   * The minimum number of replicas. It can be 0 only if the service also has `scale`, which stops the last task when
   * the service is idle. Autoscaling itself never goes below one task.
   */
  min: count,
  max: count,
  /** The target for the CPU use of each task. */
  cpuCores: optional(z.number().positive()),
  /** The target for the requests that each task gets through the ingress. */
  requestsPerSecond: optional(z.number().positive()),
});
export type AutoscaleSpec = Infer<typeof autoscaleSpecSchema>;

export const serviceSpecSchema = z
  .strictObject({
    /** Full name, unique in the cluster: `<stack>_<service>` in a stack. 1–63 characters of [a-z0-9_.-]. */
    name: text,
    stack: optional(text),
    /** Labels of the service itself. They are not set on its containers. */
    labels: labelsSchema,
    mode: modeSchema,
    /** Set if and only if the mode is a job mode. */
    job: optional(jobSpecSchema),
    /**
     * Services of the same stack that this service waits for when it starts or changes. Not part of the task template.
     */
    dependsOn: optional(z.array(dependencySchema).max(MAX_ITEMS)),
    /** Aliases for other services that only this service can resolve. */
    links: optional(z.array(linkSchema).max(MAX_ITEMS)),
    template: templateSchema,
    /** The fields of `template.health` that override the image's own HEALTHCHECK, if that check is used. */
    imageCheck: optional(z.array(z.enum(HEALTH_TIMING_FIELDS)).max(MAX_ITEMS)),
    /**
     * The TCP ports from `expose`. They are used as the readiness check if the task has no other check. Not part of the
     * template, so a change replaces no task.
     */
    exposed: optional(z.array(count).max(MAX_ITEMS)),
    reach: optional(endpointSpecSchema),
    update: policySchema,
    rollback: policySchema,
    /** The service's ingress routes, sorted by host, then path. Absent if there are none. */
    ingress: optional(z.array(ingressSpecSchema).max(MAX_ITEMS)),
    /**
     * How long a lost node must be unresponsive before its tasks are replaced. If absent, the tasks are replaced as
     * soon as the node is lost.
     */
    replaceAfterMs: optional(durationMs),
    /** Paths in the container whose data does not matter or is shared, so that it ties the service to no node. */
    unpinned: optional(texts),
    /**
     * The settings that the Compose file leaves to davit. `update` and `rollback` then have Swarm's defaults, and any
     * other value there wins. Without this field, they apply as they are.
     */
    automatic: optional(z.array(z.enum(["order", "failureAction", "rollbackOrder"])).max(3)),
    /**
     * True if the Compose file has no restart policy. A program that serves no port is then done if its first run ends
     * with exit code 0 within five minutes. Not part of the template, so a change replaces no task.
     */
    hasDefaultRestart: optional(z.boolean()),
    /** Scale down while the service is idle. If absent, all replicas always run. */
    scale: optional(scaleSpecSchema),
    /**
     * The whole stack sleeps after this long without traffic, from 10 s to 7 days. Not part of the template, so another
     * time replaces no task.
     */
    stackIdleMs: optional(durationMs),
    /**
     * If set, `mode.replicas` applies only when the service is created. A later deployment keeps the current number of
     * replicas, unless that number is outside `min` and `max`.
     */
    autoscale: optional(autoscaleSpecSchema),
    /** If false, running tasks are never moved to balance nodes, neither automatically nor by `davit rebalance`. */
    rebalance: optional(z.literal(false)),
  })
  .openapi("ServiceSpec");
export type ServiceSpec = Infer<typeof serviceSpecSchema>;
export type HealthTimingField = (typeof HEALTH_TIMING_FIELDS)[number];

/** The backup configuration of a volume. */
const backupSpecSchema = z.strictObject({
  /** The backup repository, in one of the REPOSITORY_FORMS. Each volume has its own folder in it. */
  repository: text,
  /** When backups run. If absent, they run only on request. */
  schedule: optional(scheduleSchema),
  /** When a test restore of the newest backup runs. If absent, it runs only on request. */
  verify: optional(scheduleSchema),
  /** How many backups are kept. If absent, all are kept. */
  keep: optional(
    z.strictObject({
      last: optional(count),
      daily: optional(count),
      weekly: optional(count),
      monthly: optional(count),
    }),
  ),
  /**
   * The service (full name) in whose container the `before` and `after` commands run. Default: any service that mounts
   * the volume.
   */
  service: optional(text),
  before: optional(texts),
  after: optional(texts),
  /** With false, the volume's services are never paused, so a backup does not show one moment. */
  pause: optional(z.boolean()),
  /** Name of the secret that holds the repository's password. Default: a password that davit manages. */
  password: optional(text),
  /** Environment variables for restic, such as S3 keys. Each maps to the name of a secret. */
  secretEnv: optional(textMap),
  /** Name of the secret that holds the private key for an SFTP server. */
  sshKey: optional(text),
});
export type BackupSpec = Infer<typeof backupSpecSchema>;

export const volumeSpecSchema = z.strictObject({
  /** Full name in the cluster and on the engine: `<stack>_<volume>` unless named or external. */
  name: text,
  stack: optional(text),
  driver: text,
  driverOpts: textMap,
  labels: labelsSchema,
  /** The volume was created outside davit. davit uses it but never removes it. */
  external: z.boolean(),
  /**
   * Gives each replica of a service its own volume. This volume then holds no data and is only the template for the
   * replicas' volumes. If absent, all replicas share this volume.
   */
  perReplica: optional(z.literal(true)),
  /** Keeps a second, recent copy of the data on another node. */
  copy: optional(
    z.strictObject({
      /** The time between the end of one sync and the start of the next. Default: 5 minutes. */
      everyMs: optional(durationMs),
      /**
       * The maximum replication lag for automatic failover. If the volume's node is lost and the lag is within this
       * limit, services switch to the second copy. If this field is absent, a user decides.
       */
      promoteMs: optional(durationMs),
    }),
  ),
  /**
   * Set if the Compose file mounts a local folder of the user's machine, and this volume takes that folder's place in
   * the cluster.
   */
  folder: optional(
    z.strictObject({
      /** The folder's path as seen from the project's directory: `./data`, `../shared`, `~/data`. */
      path: text,
      /**
       * The initial content of a new volume. The content is split into `ConfigFile` records, and these are their IDs
       * (like `FolderMount.parts`). If absent, the volume starts empty.
       */
      parts: optional(texts),
      /** The initial content of a large folder, like `FolderMount.image`. */
      image: optional(text),
      /** Identifies that content. For a volume that exists, it states that the volume has got this content too. */
      digest: optional(z.string().max(64)),
      /** With `digest`: the volume has not got this content yet. Its services get a new version with it. */
      isEdit: optional(z.boolean()),
      /** True if the path is a single file. */
      isFile: optional(z.boolean()),
      /** True if the Compose file declares the volume with the folder as its `device`. */
      isDevice: optional(z.boolean()),
    }),
  ),
  backup: optional(backupSpecSchema),
});
export type VolumeSpec = Infer<typeof volumeSpecSchema>;

const networkSpecSchema = z.strictObject({
  name: text,
  stack: optional(text),
  driver: text,
  driverOpts: optional(textMap),
  internal: z.boolean(),
  labels: labelsSchema,
  external: z.boolean(),
});
export type NetworkSpec = Infer<typeof networkSpecSchema>;

/** The Git commit that a deployment comes from. */
export const versionSourceSchema = z
  .strictObject({
    commit: z.string().regex(/^(?:[0-9a-f]{40}|[0-9a-f]{64})$/),
    author: z.string().max(200),
    /** True if the working tree had uncommitted changes to tracked files. */
    hasLocalChanges: z.boolean(),
    /** The branch that was checked out, and the time of the commit. Absent without a branch, and for a shallow clone. */
    branch: optional(z.strictObject({ name: z.string().max(255), committedAtMs: z.int().min(0) })),
  })
  .openapi("VersionSource");
/** The Git commit that a deployment comes from. */
export type VersionSource = Infer<typeof versionSourceSchema>;

const projectText = z.string().max(1_024);

export const stackProjectSchema = z
  .strictObject({
    /** The host name of the machine that has the folder. */
    machine: projectText,
    folder: projectText,
    /** `remotes` are paths such as `acme/shop`, with that of `origin` first. `path` is the folder in the repository. */
    git: optional(z.strictObject({ remotes: z.array(projectText).max(MAX_PROJECT_REMOTES), path: projectText })),
  })
  .openapi("StackProject");
/** The project that a stack is deployed from. */
export type StackProject = Infer<typeof stackProjectSchema>;

export const imageBuildSchema = z
  .strictObject({
    source: optional(versionSourceSchema),
    /** A hash of the Dockerfile and the files that it copies. Absent if the client could not read them. */
    sourcesHash: optional(z.string().regex(/^[0-9a-f]{64}$/)),
    /** Set if the image was built for `davit run`. */
    isOneOff: optional(z.literal(true)),
  })
  .openapi("ImageBuild");
/** What an image was built from. */
export type ImageBuild = Infer<typeof imageBuildSchema>;

export const stackInputsSchema = z.strictObject({
  /**
   * The paths of the env files, and the names of the variables that got a value from them. SERVICE/NAME is a variable
   * of a service's own `env_file`.
   */
  env: optional(
    z.strictObject({
      files: z.array(projectText).max(RECORDED_ENV_LIMITS.files),
      variables: z.array(z.string().max(RECORDED_ENV_LIMITS.nameChars)).max(RECORDED_ENV_LIMITS.variables),
    }),
  ),
  /** The paths of the Compose files in the project. */
  composeFiles: optional(z.array(projectText).max(MAX_ITEMS)),
  /** True if the stack's name comes from a flag or a variable, so that the project may have several stacks. */
  isNameGiven: optional(z.boolean()),
  /** The images that were built and pushed to registries, each with its digest. A stored image has its own `build`. */
  builds: optional(z.array(z.strictObject({ image: projectText, build: imageBuildSchema })).max(MAX_ITEMS)),
});
/** What a stack was deployed from, besides its Compose files. It is recorded with `project`, and changes no service. */
export type StackInputs = Infer<typeof stackInputsSchema>;

export const composeFileSchema = z.strictObject({
  /** The merged file, with its variables as they were written. */
  text: z.string(),
  /** The names of the variables that had a value. */
  variables: z.array(z.string()),
  /** The names of those that had several, from the env files of included files. */
  conflictingVariables: z.array(z.string()),
  /** The paths of the top-level configs, by their keys. */
  configFiles: z.record(z.string(), z.string()),
  /** The contents of the label files, by their paths. */
  labelFiles: z.record(z.string(), z.string()),
  /** The paths of the Compose files, env files and secrets. An export leaves them out, even from a mounted folder. */
  privateFiles: z.array(z.string()),
});
export type ComposeFile = Infer<typeof composeFileSchema>;

export const stackSpecSchema = z
  .strictObject({
    name: text,
    services: z.array(serviceSpecSchema).max(MAX_ITEMS),
    volumes: z.array(volumeSpecSchema).max(MAX_ITEMS),
    networks: z.array(networkSpecSchema).max(MAX_ITEMS),
    /** Contents of every config that the services mount; absent when there are none. */
    configs: optional(z.array(configFileSchema).max(MAX_ITEMS)),
    /** The values of the stack's own secrets. Secrets that are not listed here must already exist. */
    secrets: optional(z.array(secretInputSchema).max(MAX_ITEMS)),
    /**
     * The Git commit of the deployment. It is recorded in each service version that the deployment creates, unless its
     * image has its own commit. A different commit alone never creates a new version.
     */
    source: optional(versionSourceSchema),
    /** Recorded for the stack, so that clients can tell two projects with the same folder name apart. */
    project: optional(stackProjectSchema),
    inputs: optional(stackInputsSchema),
    /** Stored encrypted, for an export. It changes no service. */
    composeFile: optional(composeFileSchema),
  })
  .openapi("StackSpec");
export type StackSpec = Infer<typeof stackSpecSchema>;
