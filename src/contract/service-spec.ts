// What a user asks for: the specification of a stack and its services. Durations are milliseconds, sizes bytes, CPUs a fraction of cores. Unknown
// fields are refused by name, never dropped. What values mean is checked in core/commands; after that a specification is trusted.

import { z } from "@hono/zod-openapi";
import { configFileSchema, containerSchema, givenSecretSchema, healthSchema } from "./container.ts";
import { bytes, count, durationMs, MAX_ITEMS, optional, text, textMap, texts } from "./fields.ts";
import { ingressSpecSchema } from "./ingress-spec.ts";
import type { Of } from "./of.ts";
import { policySchema } from "./update-policy.ts";
import { CONSTRAINT_OPERATORS, DEPENDENCY_CONDITIONS, HEALTH_TIMES, PLACEMENT_STRATEGIES } from "./words.ts";

export const labelsSchema = textMap;
export type Labels = Of<typeof labelsSchema>;

export const modeSchema = z
  .discriminatedUnion("kind", [
    z.strictObject({ kind: z.literal("replicated"), replicas: z.number() }),
    z.strictObject({ kind: z.literal("global") }),
    z.strictObject({ kind: z.literal("replicated-job"), completions: count, concurrency: count }),
    z.strictObject({ kind: z.literal("global-job") }),
  ])
  .openapi("ServiceMode");
export type ServiceMode = Of<typeof modeSchema>;

const protocol = z.enum(["tcp", "udp"]);
export type PortProtocol = Of<typeof protocol>;

export const portSchema = z.strictObject({
  target: z.int(),
  /** Range of host ports; equal ends for a single one. The service has one of it on every node; with mode host each task one on its own. */
  published: z.strictObject({ from: z.int(), to: z.int() }),
  protocol,
  /** `ingress`: every node answers, in the kernel. `host`: the engine binds it on the task's node. */
  mode: z.enum(["ingress", "host"]),
  /** Host address to bind; absent means all. */
  hostIp: optional(text),
  /** By which SRV records tell it, in lower case: "http" for `_http._tcp.web`. Absent: none. */
  names: optional(z.array(text).max(MAX_ITEMS)),
});
export type PortSpec = Of<typeof portSchema>;

export const amountsSchema = z.strictObject({
  cpus: z.number().min(0),
  memoryBytes: bytes,
  generic: z.record(z.string(), z.number().min(0)),
});
export type ResourceAmounts = Of<typeof amountsSchema>;

const resourcesSchema = z.strictObject({
  /** 0 means no limit. */
  limits: z.strictObject({ cpus: z.number().min(0), memoryBytes: bytes, pids: count }),
  /** What scheduling counts; 0 means nothing reserved. */
  reservations: amountsSchema,
});
export type ResourceSpec = Of<typeof resourcesSchema>;

const constraintSchema = z.strictObject({
  /** One of node.id, node.hostname, node.role, node.platform.os, node.platform.arch, node.ip, node.labels.K, engine.labels.K. */
  attribute: text,
  operator: z.enum(CONSTRAINT_OPERATORS),
  /** A pattern for == and !=, patterns separated by ", " for in and notin, a decimal number for comparisons, else empty. */
  value: text,
});
export type Constraint = Of<typeof constraintSchema>;
export type ConstraintOperator = Constraint["operator"];

/** Nodes with tasks of a service, by its full name. Required: nothing else will do; else preferred. */
const affinitySchema = z.strictObject({ service: text, required: z.boolean() });
export type Affinity = Of<typeof affinitySchema>;
const affinities = z.array(affinitySchema).max(MAX_ITEMS);

const placementSchema = z.strictObject({
  constraints: z.array(constraintSchema).max(MAX_ITEMS),
  /** Attributes to spread over, the widest first. */
  spreadOver: texts,
  /** 0 means no maximum. */
  maxPerNode: count,
  /** `os/arch` texts of which one must match; empty means any. */
  platforms: texts,
  /** On nodes that have tasks of these services. */
  affinity: optional(affinities),
  /** On nodes that have no task of these services. */
  antiAffinity: optional(affinities),
  /** Full name of a replicated service: each slot goes where that service's slot of the same number is. */
  with: optional(text),
  /** 0–MAX_PRIORITY; absent is 0. Services of higher priority are placed first. */
  priority: optional(count),
  /** Its waiting tasks may end tasks of lower priority. */
  preempt: optional(z.boolean()),
  /** Which of the nodes that can take a task is best: the emptiest, or the fullest that still has room. Absent is `spread`. */
  strategy: optional(z.enum(PLACEMENT_STRATEGIES)),
});
export type PlacementSpec = Of<typeof placementSchema>;
export type PlacementStrategy = NonNullable<PlacementSpec["strategy"]>;

const restartSchema = z.strictObject({
  condition: z.enum(["any", "on-failure", "none"]),
  /** The first wait; it doubles with each attempt up to RESTART_DELAY_MAX_MS. */
  delayMs: durationMs,
  /** Attempts after the first within `windowMs` before the task counts as exhausted; 0 means without end. */
  maxAttempts: count,
  /** 0 means since the task was made. */
  windowMs: durationMs,
});
export type RestartPolicy = Of<typeof restartSchema>;

const attachmentSchema = z.strictObject({ network: text, aliases: texts });
export type NetworkAttachment = Of<typeof attachmentSchema>;

/** All that a running task depends on: a change here replaces tasks, a change elsewhere does not. */
const templateSchema = z.strictObject({
  container: containerSchema,
  resources: resourcesSchema,
  placement: placementSchema,
  restart: restartSchema,
  health: healthSchema,
  ports: z.array(portSchema).max(MAX_ITEMS),
  networks: z.array(attachmentSchema).max(MAX_ITEMS),
  /** How long a task without a health check must run to count as healthy. 1,000: not set, it is ready when it listens on its ports. */
  settleMs: durationMs,
  /** `stop`: never two of a slot, so a node that nobody confirms stops its own. Refused at the edge until nodes have a fence. */
  onLeaseLost: z.enum(["keep", "stop"]),
  /** Of `stop` only: for how long a node runs it without being confirmed; absent: DEFAULT_OWN_LEASE_MS. */
  leaseMs: optional(durationMs),
});
export type TaskTemplate = Of<typeof templateSchema>;

/** A cron rule of five fields, or six with seconds first, in a time zone of the IANA database. */
const scheduleSchema = z.strictObject({ cron: text, timezone: text });
export type JobSchedule = Of<typeof scheduleSchema>;

export const jobSpecSchema = z.strictObject({
  schedule: optional(scheduleSchema),
  /** Full names of jobs: this one runs when all have succeeded since its last run. Never together with a schedule. */
  after: texts,
  /** What happens when a run is due while another is under way. */
  overlap: z.enum(["forbid", "allow", "replace"]),
  /** How late a run may begin; a tick that is later is skipped. */
  startingDeadlineMs: durationMs,
  /** A run that takes longer fails; 0 means no limit. */
  timeoutMs: durationMs,
  /** Ended runs that are kept, with their containers' logs. */
  keptRuns: count,
});
export type JobSpec = Of<typeof jobSpecSchema>;
export type Overlap = JobSpec["overlap"];

/** Who may call, and which ports inside. */
const callerSchema = z.strictObject({
  /** Full name of a service. */
  from: text,
  ports: z.array(z.strictObject({ port: count, protocol })).max(MAX_ITEMS),
});
export type AllowedCaller = Of<typeof callerSchema>;

/** How a service is reached. What is absent is as usual. A change of it replaces no task. */
const reachSchema = z.strictObject({
  /** More names by which services of its networks reach it. */
  names: optional(texts),
  /** No address of its own: its names lead to its tasks. */
  endpointMode: optional(z.literal("dnsrr")),
  /** One client always at the same task, as long as that one is there; else at random. */
  balance: optional(z.literal("client")),
  /** How long open connections may go on when a task of it is stopped by choice: 0–MAX_DRAIN_MS. */
  drainMs: optional(durationMs),
  /** Only these may call, and only these ports; absent: every member of its networks, every port. */
  policy: optional(z.array(callerSchema).max(MAX_ITEMS)),
});
export type ReachSpec = Of<typeof reachSchema>;

const dependencySchema = z.strictObject({
  /** Full name. */
  service: text,
  condition: z.enum(DEPENDENCY_CONDITIONS),
  /** Without it a service that fails, or is not there, holds nobody up. */
  required: z.boolean(),
  /** Tasks are replaced when that service's are. */
  restart: z.boolean(),
});
export type Dependency = Of<typeof dependencySchema>;

/** `service`: full name of the service that is reached by `name`. */
const linkSchema = z.strictObject({ name: text, service: text });
export type ServiceLink = Of<typeof linkSchema>;

/** How a replicated service falls asleep. */
const scaleSpecSchema = z.strictObject({
  /** Tasks while nobody calls it. */
  min: count,
  /** Milliseconds without a connection until then. */
  idleMs: count,
  /** TCP ports inside its containers at which it is woken, ascending. */
  ports: z.array(count).max(MAX_ITEMS),
});
export type ScaleSpec = Of<typeof scaleSpecSchema>;

export const serviceSpecSchema = z
  .strictObject({
    /** Full name, unique in the cluster: `<stack>_<service>` in a stack. 1–63 characters of [a-z0-9_.-]. */
    name: text,
    stack: optional(text),
    /** Labels of the service itself; containers do not carry them. */
    labels: labelsSchema,
    mode: modeSchema,
    /** Set exactly when the mode is that of a job. */
    job: optional(jobSpecSchema),
    /** Services of its stack that come first when it starts or changes; absent: none. Tasks do not depend on it. */
    dependsOn: optional(z.array(dependencySchema).max(MAX_ITEMS)),
    /** Names that other services have for this one alone; absent: none. */
    links: optional(z.array(linkSchema).max(MAX_ITEMS)),
    template: templateSchema,
    /** Values of `template.health` that replace those of the image's own HEALTHCHECK, when that is used; absent: none. */
    imageCheck: optional(z.array(z.enum(HEALTH_TIMES)).max(MAX_ITEMS)),
    /** TCP ports of `expose`, where nothing else tells when a task is ready. Not in the template: a change replaces no task. */
    exposed: optional(z.array(count).max(MAX_ITEMS)),
    reach: optional(reachSchema),
    update: policySchema,
    rollback: policySchema,
    /** Hosts and paths that lead to it, by host, then path; absent for none. */
    ingress: optional(z.array(ingressSpecSchema).max(MAX_ITEMS)),
    /** Silence of a lost node, in milliseconds, after which its tasks are replaced; absent: as soon as it is lost. */
    replaceAfterMs: optional(durationMs),
    /** Fewer tasks while nobody calls it; absent: always all. */
    scale: optional(scaleSpecSchema),
    /** Tasks that run are not moved to even out nodes, by davit itself or by `davit rebalance`; absent: they are. */
    rebalance: optional(z.literal(false)),
  })
  .openapi("ServiceSpec");
export type ServiceSpec = Of<typeof serviceSpecSchema>;
export type HealthTime = (typeof HEALTH_TIMES)[number];

/** Backups of a volume. */
const backupSpecSchema = z.strictObject({
  /** Where they go: REPOSITORY_FORMS. Each volume has a folder of its own there. */
  repository: text,
  /** Absent: only when a user asks. */
  schedule: optional(scheduleSchema),
  /** When the newest backup is restored for trial; absent: only when a user asks. */
  verify: optional(scheduleSchema),
  /** How many are kept; absent: all. */
  keep: optional(
    z.strictObject({
      last: optional(count),
      daily: optional(count),
      weekly: optional(count),
      monthly: optional(count),
    }),
  ),
  /** Commands in a container of this service (full name) before and after the copying; absent: of any that mounts the volume. */
  service: optional(text),
  before: optional(texts),
  after: optional(texts),
  /** Name of the secret with the repository's password; absent: davit's own. */
  password: optional(text),
  /** Variables for restic, such as the keys of an S3 server, with the names of their secrets. */
  secretEnv: optional(textMap),
  /** Name of the secret with the private key for an SFTP server. */
  sshKey: optional(text),
});
export type BackupSpec = Of<typeof backupSpecSchema>;

const volumeSpecSchema = z.strictObject({
  /** Full name in the cluster and on the engine: `<stack>_<volume>` unless named or external. */
  name: text,
  stack: optional(text),
  driver: text,
  driverOpts: textMap,
  labels: labelsSchema,
  /** Made by somebody else: davit uses it and never removes it. */
  external: z.boolean(),
  /** Each replica has a volume of its own. This one has no data, and tells what those are like. Absent: all have this one. */
  perReplica: optional(z.literal(true)),
  /** Another node keeps a recent copy of the data. Absent: none does. */
  copy: optional(
    z.strictObject({
      /** Time between the end of one copy and the next; absent: DEFAULT_COPY_EVERY_MS. */
      everyMs: optional(durationMs),
      /** If its node is lost, services start from the copy by themselves, unless it lacks more than this time. Absent: a user decides. */
      promoteMs: optional(durationMs),
    }),
  ),
  /** It stands for a folder of the machine that the stack was deployed from; absent: for none. */
  folder: optional(
    z.strictObject({
      /** From the project's directory: `./data`, `../shared`, `~/data`. */
      path: text,
      /** What a new volume begins with, as the parts of a `FolderMount`; absent: nothing. */
      parts: optional(texts),
      /** The file declares the volume, with the folder as its device. */
      isDevice: optional(z.boolean()),
    }),
  ),
  backup: optional(backupSpecSchema),
});
export type VolumeSpec = Of<typeof volumeSpecSchema>;

const networkSpecSchema = z.strictObject({
  name: text,
  stack: optional(text),
  driver: text,
  driverOpts: optional(textMap),
  internal: z.boolean(),
  labels: labelsSchema,
  external: z.boolean(),
});
export type NetworkSpec = Of<typeof networkSpecSchema>;

/** A stack as the loader gives it and the API takes it. */
export const stackSpecSchema = z
  .strictObject({
    name: text,
    services: z.array(serviceSpecSchema).max(MAX_ITEMS),
    volumes: z.array(volumeSpecSchema).max(MAX_ITEMS),
    networks: z.array(networkSpecSchema).max(MAX_ITEMS),
    /** Contents of every config that the services mount; absent when there are none. */
    configs: optional(z.array(configFileSchema).max(MAX_ITEMS)),
    /** Values of the secrets that are the stack's own. Secrets that are absent here must be there already. */
    secrets: optional(z.array(givenSecretSchema).max(MAX_ITEMS)),
  })
  .openapi("StackSpec");
export type StackSpec = Of<typeof stackSpecSchema>;
