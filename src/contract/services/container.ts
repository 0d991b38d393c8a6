// Defines the schema of a task's container: image, command, mounts, limits that the engine enforces, and health check.
// Durations are in milliseconds and sizes in bytes. An absent field means the default of the engine or of davit.

import { z } from "@hono/zod-openapi";
import { MAX_CONFIG_BYTES, MAX_SECRET_BYTES, PROBES } from "../base/constants.ts";
import { bytes, count, durationMs, MAX_ITEMS, optional, text, textMap, texts } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";

const volumeMountSchema = z.strictObject({
  kind: z.literal("volume"),
  volume: text,
  target: text,
  readOnly: z.boolean(),
  /** Do not copy the image's files at the target path into a new volume. */
  noCopy: optional(z.boolean()),
  /** A directory inside the volume. */
  subpath: optional(text),
  /** Gives each replica its own volume: `<volume>.1`, `<volume>.2`. If absent, all replicas use the same volume. */
  perReplica: optional(z.literal(true)),
  /** For a local file or folder: which of its edits the tasks get. The coordinator sets it. Absent for the first files. */
  edit: optional(text),
});
export type VolumeMount = Infer<typeof volumeMountSchema>;

const bindMountSchema = z.strictObject({
  kind: z.literal("bind"),
  /** Absolute path on the node. */
  source: text,
  target: text,
  readOnly: z.boolean(),
  /** Create a missing source as an empty directory. */
  createSource: optional(z.boolean()),
  propagation: optional(text),
});
export type BindMount = Infer<typeof bindMountSchema>;

/** A file whose content is deployed with the stack and mounted read-only. */
const configMountSchema = z.strictObject({
  kind: z.literal("config"),
  /** Id of the `ConfigFile`. */
  config: text,
  /** The file's original name, for use in messages. */
  name: text,
  target: text,
  /** Permission bits. `uid` and `gid` are numeric and default to 0. */
  mode: count,
  uid: optional(count),
  gid: optional(count),
});
export type ConfigMount = Infer<typeof configMountSchema>;

/** A folder whose files are deployed with the stack and mounted read-only. */
const folderMountSchema = z.strictObject({
  kind: z.literal("folder"),
  name: text,
  target: text,
  /**
   * Ids of the `ConfigFile` records that hold the folder's contents. Their data is concatenated in this order (see
   * folder-contents.ts).
   */
  parts: texts,
  /** For a large folder: the reference of the stored image that holds its contents. `parts` is then empty. */
  image: optional(text),
});
export type FolderMount = Infer<typeof folderMountSchema>;

/** A secret that is mounted as a read-only file. On the node, the mounted file is held in memory. */
const secretMountSchema = z.strictObject({
  kind: z.literal("secret"),
  /** Full name of the secret. */
  secret: text,
  /** Id of the secret's value at the time of the deploy. The coordinator sets it. */
  value: optional(text),
  target: text,
  /** Permission bits. `uid` and `gid` are numeric and default to 0. */
  mode: count,
  uid: optional(count),
  gid: optional(count),
});
export type SecretMount = Infer<typeof secretMountSchema>;

/**
 * A secret that is passed as an environment variable. `value` is the ID of the secret's value, not the value itself.
 */
const secretVariableSchema = z.strictObject({ variable: text, secret: text, value: optional(text) });

const tmpfsMountSchema = z.strictObject({
  kind: z.literal("tmpfs"),
  target: text,
  sizeBytes: optional(bytes),
  mode: optional(count),
  /** Additional mount options in the engine's syntax, such as `exec` or `uid=1000`. */
  options: optional(texts),
});
export type TmpfsMount = Infer<typeof tmpfsMountSchema>;

const mountSchema = z.discriminatedUnion("kind", [
  volumeMountSchema,
  bindMountSchema,
  configMountSchema,
  folderMountSchema,
  secretMountSchema,
  tmpfsMountSchema,
]);
export type Mount = Infer<typeof mountSchema>;

/** The content of a config. Only one copy is stored, even if the config is mounted many times. */
export const configFileSchema = z.strictObject({
  /** SHA-256 of the contents in hex. */
  id: z.string().length(64),
  /** The content in base64. At most MAX_CONFIG_BYTES before encoding. */
  data: z.string().max(Math.ceil(MAX_CONFIG_BYTES / 3) * 4),
});
export type ConfigFile = Infer<typeof configFileSchema>;

/** A secret whose value is sent with the stack. */
export const secretInputSchema = z.strictObject({
  /** Full name: `<stack>_<secret>`, unless the Compose file sets another name. */
  name: text,
  labels: optional(textMap),
  /**
   * The value in base64. It must be smaller than MAX_SECRET_BYTES. The schema's limit is looser, so that a slightly
   * larger value gets a clear error message later.
   */
  data: z.string().max(MAX_SECRET_BYTES * 2),
});

/**
 * A command that runs in a task's container, beside its main process. The command may run more than once: if the
 * agent dies while the command runs, the command runs again.
 */
const hookSchema = z.strictObject({
  argv: texts.min(1),
  user: optional(text),
  workingDir: optional(text),
  privileged: optional(z.boolean()),
  env: textMap,
});
export type Hook = Infer<typeof hookSchema>;

/** A request for devices that an engine driver provides, mainly GPUs. */
const deviceRequestSchema = z.strictObject({
  driver: optional(text),
  /** -1 means all. */
  count: optional(z.int().min(-1)),
  /** Specific device IDs, as an alternative to `count`. */
  ids: optional(texts),
  /** A list of alternatives: all capabilities of at least one inner list must be available. */
  capabilities: z.array(texts).max(MAX_ITEMS),
  options: textMap,
});
export type DeviceRequest = Infer<typeof deviceRequestSchema>;

const weight = z.int().min(10).max(1_000);
const rateSchema = z.strictObject({ path: text, rate: count });
export type DeviceRate = Infer<typeof rateSchema>;
const rates = z.array(rateSchema).max(MAX_ITEMS);

/** Block I/O limits. Rates are in bytes or operations per second, for each device. */
const blkioSchema = z.strictObject({
  weight: optional(weight),
  weightDevices: optional(z.array(z.strictObject({ path: text, weight })).max(MAX_ITEMS)),
  readBytes: optional(rates),
  writeBytes: optional(rates),
  readOperations: optional(rates),
  writeOperations: optional(rates),
});
export type BlockIoLimits = Infer<typeof blkioSchema>;

/** Options that are passed to the engine unchanged. */
const runtimeSchema = z.strictObject({
  capAdd: optional(texts),
  capDrop: optional(texts),
  privileged: optional(z.boolean()),
  securityOpt: optional(texts),
  sysctls: optional(textMap),
  ulimits: optional(z.array(z.strictObject({ name: text, soft: z.number(), hard: z.number() })).max(MAX_ITEMS)),
  shmSizeBytes: optional(bytes),
  devices: optional(z.array(z.strictObject({ source: text, target: text, permissions: text })).max(MAX_ITEMS)),
  extraHosts: optional(texts),
  dns: optional(texts),
  dnsSearch: optional(texts),
  dnsOptions: optional(texts),
  pidMode: optional(text),
  ipcMode: optional(text),
  utsMode: optional(text),
  usernsMode: optional(text),
  cgroupNamespace: optional(z.enum(["host", "private"])),
  cgroupParent: optional(text),
  oomScoreAdj: optional(z.int().min(-1_000).max(1_000)),
  oomKillDisable: optional(z.boolean()),
  annotations: optional(textMap),
  deviceCgroupRules: optional(texts),
  deviceRequests: optional(z.array(deviceRequestSchema).max(MAX_ITEMS)),
  /** The low-level runtime, such as runc or nvidia. */
  runtimeName: optional(text),
  storageOptions: optional(textMap),
  blkio: optional(blkioSchema),
  cpuShares: optional(count),
  cpuPeriodUs: optional(count),
  cpuQuotaUs: optional(z.int()),
  cpuRealtimePeriodUs: optional(count),
  cpuRealtimeRuntimeUs: optional(count),
  /** CPUs to run on, such as 0-3 or 0,2. */
  cpuset: optional(text),
  /** Limit for memory plus swap. -1 means unlimited swap. */
  memorySwapBytes: optional(z.int().min(-1)),
  memorySwappiness: optional(count.max(100)),
});
export type RuntimeOptions = Infer<typeof runtimeSchema>;

export const containerSchema = z.strictObject({
  image: text,
  pullPolicy: z.enum(["missing", "always", "never"]),
  /** Replaces the image's entrypoint. */
  entrypoint: optional(texts),
  /** Replaces the image's command. */
  command: optional(texts),
  env: textMap,
  /** Environment variables whose values come from secrets. */
  secretEnv: optional(z.array(secretVariableSchema).max(MAX_ITEMS)),
  labels: textMap,
  mounts: z.array(mountSchema).max(MAX_ITEMS),
  stopGraceMs: durationMs,
  stopSignal: optional(text),
  workingDir: optional(text),
  user: optional(text),
  groups: optional(texts),
  hostname: optional(text),
  domainname: optional(text),
  init: optional(z.boolean()),
  tty: optional(z.boolean()),
  openStdin: optional(z.boolean()),
  readOnly: optional(z.boolean()),
  logging: optional(z.strictObject({ driver: text, options: textMap })),
  /**
   * `host`: use the node's network. `none`: loopback only. `service`: use the network of the task that `placement.with`
   * names. If absent, the container gets its own address on the node's bridge.
   */
  networkMode: optional(z.enum(["host", "none", "service"])),
  /** Hooks that run in order after the container has started. If one fails, the attempt fails. */
  postStart: optional(z.array(hookSchema).max(MAX_ITEMS)),
  /**
   * Hooks that run before the container is stopped, within `stopGraceMs`. They do not run if the container exits on its
   * own.
   */
  preStop: optional(z.array(hookSchema).max(MAX_ITEMS)),
  runtime: runtimeSchema,
});
export type ContainerSpec = Infer<typeof containerSchema>;
export type PullPolicy = ContainerSpec["pullPolicy"];

/**
 * The schema for each field type that `PROBES` names. The schemas and types of all probes are derived from `PROBES`.
 */
const PROBE_FIELDS = { text, texts, count };
type ProbeFields<Kind extends ProbeKind> = (typeof PROBES)[Kind]["fields"];
type ProbeField<Type> = Type extends keyof typeof PROBE_FIELDS ? z.output<(typeof PROBE_FIELDS)[Type]> : never;

export type ProbeKind = keyof typeof PROBES;
export type ProbeOf<Kind extends ProbeKind> = Extract<Probe, { readonly kind: Kind }>;

const probes = Object.entries(PROBES).map(([kind, { fields }]) => {
  const shape = Object.entries(fields).map(([name, type]) => [name, PROBE_FIELDS[type]]);
  return z.strictObject({ kind: z.literal(kind), ...Object.fromEntries(shape) });
});
const probeSchema = z.discriminatedUnion("kind", probes as [(typeof probes)[0]]) as unknown as z.ZodType<
  {
    [Kind in ProbeKind]: { kind: Kind } & { [Name in keyof ProbeFields<Kind>]: ProbeField<ProbeFields<Kind>[Name]> };
  }[ProbeKind]
>;
export type Probe = Infer<typeof probeSchema>;

export const healthSchema = z.strictObject({
  probe: probeSchema,
  intervalMs: durationMs,
  timeoutMs: durationMs,
  /** Consecutive failures that make a task unhealthy. */
  retries: count,
  /** During this period, failures before the first success do not count. */
  startPeriodMs: durationMs,
  /** The interval between checks until the first success. */
  startIntervalMs: durationMs,
});
export type HealthSpec = Infer<typeof healthSchema>;
