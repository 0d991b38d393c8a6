// Defines one row per service key: support level, note, merge rule, and the spec field that it maps to. Keys that are
// combined into one field, such as ports and volumes, are read in spec/service.ts. docs/compose.md is generated from
// these rows.

import { readBlockIo } from "../spec/block-io.ts";
import {
  readCapabilities,
  readDnsServers,
  readHostname,
  readStopSignal,
  readUser,
  readWorkingDir,
} from "../spec/engine-values.ts";
import {
  boolOf,
  bytesOf,
  mapOf,
  namespaceOf,
  readCpuset,
  readDevices,
  readExtraHosts,
  readLogging,
  readMicros,
  readDeviceCgroupRules,
  readSwap,
  readUlimits,
  sortedWithDuplicates,
  sortedTexts,
  flagOf,
  textOf,
  textsOf,
  wholeNumber,
  enumOf,
} from "../spec/fields.ts";
import { readCommandLine } from "../spec/command-line.ts";
import { type KeyTable, rowsUnder, keyRow } from "./row.ts";

/** The row for a key that is passed to Docker. */
const engine = keyRow("engine");
/** The row for a key that davit implements itself. */
const davit = keyRow("davit");
const mergedByName = keyRow("davit", "", { merge: "named" });
const windowsOnlyNote = "it is only for Windows containers";
const unsupportedBuildOption = keyRow(
  "refused",
  "build and push the image with docker buildx, and remove the 'build' key",
);
const singleInterfaceNote = "a task has only one network interface";
const staticAddress = keyRow(
  "ignored",
  "davit assigns the addresses; if the file uses this address elsewhere, write the service's name there",
);
const SERVICE = "services.*";

/**
 * The keys directly under a service. The support level "davit" means that davit implements the key; "engine" means that
 * it is passed to Docker; "ignored" gives a warning; "refused" and "not yet" reject the file.
 */
const DIRECT_KEYS = {
  annotations: keyRow("engine", "Docker 24 or newer on the nodes", { merge: "named", runtime: ["annotations", mapOf] }),
  attach: keyRow("ignored", "davit runs services in the background: use davit service logs -f"),
  blkio_config: keyRow("engine", "", { runtime: ["blkio", readBlockIo] }),
  build: keyRow(
    "davit",
    "davit deploy --build builds the image and sends it to the cluster, or to the registry in its image name",
    {
      merge: "build",
    },
  ),
  cap_add: keyRow("engine", "", { merge: "texts", runtime: ["capAdd", readCapabilities] }),
  cap_drop: keyRow("engine", "", { merge: "texts", runtime: ["capDrop", readCapabilities] }),
  cgroup: keyRow("engine", "host, private", { runtime: ["cgroupNamespace", enumOf(["host", "private"])] }),
  cgroup_parent: keyRow("engine", "", { runtime: ["cgroupParent", textOf] }),
  command: keyRow("engine", "", { merge: "replace", container: ["command", readCommandLine] }),
  configs: keyRow("davit", "read-only files that davit copies to the nodes; a changed file replaces the tasks", {
    merge: "configs",
  }),
  container_name: keyRow("davit", "a DNS name for other services; the container itself is called service.slot.id"),
  cpu_count: keyRow("refused", `${windowsOnlyNote}; use cpus`),
  cpu_percent: keyRow("refused", `${windowsOnlyNote}; use cpus`),
  cpu_period: keyRow("engine", "", { runtime: ["cpuPeriodUs", readMicros] }),
  cpu_quota: keyRow("engine", "", { runtime: ["cpuQuotaUs", readMicros] }),
  cpu_rt_period: keyRow("engine", "", { runtime: ["cpuRealtimePeriodUs", readMicros] }),
  cpu_rt_runtime: keyRow("engine", "", { runtime: ["cpuRealtimeRuntimeUs", readMicros] }),
  cpu_shares: keyRow("engine", "", { runtime: ["cpuShares", wholeNumber(0, 262_144)] }),
  cpus: keyRow("engine", "a limit; deploy.resources.limits.cpus takes precedence"),
  cpuset: keyRow("engine", "", { runtime: ["cpuset", readCpuset] }),
  credential_spec: keyRow("refused", windowsOnlyNote),
  depends_on: keyRow(
    "davit",
    "sets the start order, at the first start and at each change of the stack; see docs/scheduling.md",
    {
      merge: "named",
    },
  ),
  deploy: keyRow("davit", "scheduling, replicas, updates, resources"),
  develop: keyRow("ignored", "it is only for docker compose watch"),
  device_cgroup_rules: keyRow("engine", "", { merge: "texts", runtime: ["deviceCgroupRules", readDeviceCgroupRules] }),
  devices: keyRow("engine", "", { merge: "targets", runtime: ["devices", readDevices] }),
  dns: keyRow("engine", "", { merge: "texts", runtime: ["dns", readDnsServers] }),
  dns_opt: keyRow("engine", "", { merge: "texts", runtime: ["dnsOptions", textsOf] }),
  dns_search: keyRow("engine", "", { merge: "texts", runtime: ["dnsSearch", textsOf] }),
  domainname: keyRow("engine", "", { container: ["domainname", textOf] }),
  entrypoint: keyRow("engine", "", { merge: "replace", container: ["entrypoint", readCommandLine] }),
  env_file: keyRow("davit", "read on the machine where davit deploy runs", { merge: "envFiles" }),
  environment: keyRow("engine", "", { merge: "named" }),
  expose: keyRow(
    "davit",
    "ports that are checked for readiness and that wake a service with x-davit.scale; containers on a common network reach all ports",
    {
      merge: "texts",
    },
  ),
  extends: keyRow("davit", "from the same file or another one"),
  external_links: keyRow("refused", "put both services on a common network", { merge: "texts" }),
  extra_hosts: keyRow(
    "engine",
    "host-gateway is the task's node; containers can reach only that node's published ports and its ingress (ports 80 and 443)",
    {
      merge: "hosts",
      runtime: ["extraHosts", readExtraHosts],
    },
  ),
  gpus: keyRow("engine", "a device request; the nodes need the driver's container toolkit"),
  group_add: keyRow("engine", "", { merge: "texts", container: ["groups", sortedWithDuplicates] }),
  healthcheck: keyRow(
    "davit",
    "run by the node's agent; without 'test', davit uses the image's HEALTHCHECK with the times given here",
  ),
  hostname: keyRow("engine", "also a DNS name for other services, unless it contains a dot", {
    container: ["hostname", readHostname],
  }),
  image: keyRow("engine", "required"),
  init: keyRow("engine", "", { container: ["init", boolOf] }),
  ipc: keyRow("engine", "none, private, shareable, host", {
    runtime: ["ipcMode", namespaceOf(["none", "private", "shareable", "host"])],
  }),
  isolation: keyRow("refused", windowsOnlyNote),
  label_file: keyRow("davit", "read on the machine where davit deploy runs", { merge: "texts" }),
  labels: keyRow("engine", "labels of the containers; deploy.labels are the service's", { merge: "named" }),
  links: keyRow("davit", "sets the start order; with db:mysql, this service also reaches db as mysql", {
    merge: "texts",
  }),
  logging: keyRow("engine", "default: json-file with 3 files of 10 MB", {
    merge: "driver",
    container: ["logging", readLogging],
  }),
  mac_address: keyRow("refused", "davit assigns the addresses"),
  mem_limit: keyRow("engine", "a limit; deploy.resources.limits.memory takes precedence"),
  mem_reservation: keyRow("davit", "a reservation; deploy.resources.reservations.memory takes precedence"),
  mem_swappiness: keyRow("engine", "no effect on hosts with cgroup v2", {
    runtime: ["memorySwappiness", wholeNumber(0, 100)],
  }),
  memswap_limit: keyRow("engine", "", { runtime: ["memorySwapBytes", readSwap] }),
  models: keyRow("refused", "run the model as a separate service"),
  network_mode: keyRow(
    "davit",
    "host, none, bridge (default), or the name of a network; 'service:NAME' and 'container:NAME' are refused",
  ),
  networks: keyRow("davit", "services without a common network cannot reach each other", { merge: "named" }),
  oom_kill_disable: keyRow("engine", "no effect on hosts with cgroup v2", {
    runtime: ["oomKillDisable", flagOf],
  }),
  oom_score_adj: keyRow("engine", "", { runtime: ["oomScoreAdj", wholeNumber(-1_000, 1_000)] }),
  pid: keyRow("engine", "host", { runtime: ["pidMode", namespaceOf(["host"])] }),
  pids_limit: keyRow("engine", "deploy.resources.limits.pids takes precedence"),
  platform: keyRow("davit", "tasks run only on nodes with this architecture"),
  ports: keyRow(
    "davit",
    "published on every node and balanced over the tasks; davit picks one port of a range. `mode: host`: published on the task's node only",
    { merge: "ports" },
  ),
  post_start: keyRow(
    "davit",
    "run in the container after it has started, in order; if one fails, the container counts as failed",
  ),
  pre_stop: keyRow("davit", "run in the container before it is stopped, within stop_grace_period"),
  privileged: keyRow("engine", "", { runtime: ["privileged", flagOf] }),
  profiles: keyRow("davit", "chosen with --profile", { merge: "texts" }),
  provider: keyRow("refused", "run it as a service"),
  pull_policy: keyRow("davit", "missing (default), always or never; other values are refused"),
  pull_refresh_after: keyRow("not yet", "use pull_policy: always"),
  read_only: keyRow("engine", "", { container: ["readOnly", flagOf] }),
  restart: keyRow("davit", "the node's agent restarts the container; deploy.restart_policy takes precedence"),
  runtime: keyRow("engine", "", { runtime: ["runtimeName", textOf] }),
  scale: keyRow("davit", "deploy.replicas takes precedence"),
  secrets: keyRow("davit", "read-only files in memory, in /run/secrets; a changed value replaces the tasks", {
    merge: "secrets",
  }),
  security_opt: keyRow("engine", "", { merge: "texts", runtime: ["securityOpt", sortedTexts] }),
  shm_size: keyRow("engine", "", { runtime: ["shmSizeBytes", bytesOf] }),
  stdin_open: keyRow("engine", "", { container: ["openStdin", flagOf] }),
  stop_grace_period: keyRow("davit", "time between SIGTERM and SIGKILL; default: 10s"),
  stop_signal: keyRow("engine", "", { container: ["stopSignal", readStopSignal] }),
  storage_opt: keyRow("engine", "if the node's storage driver supports it", {
    merge: "named",
    runtime: ["storageOptions", mapOf],
  }),
  sysctls: keyRow("engine", "", { merge: "named", runtime: ["sysctls", mapOf] }),
  tmpfs: keyRow("engine", "with size, mode, uid, gid, exec, ro and all other options of the engine", {
    merge: "texts",
  }),
  tty: keyRow("engine", "", { container: ["tty", flagOf] }),
  ulimits: keyRow("engine", "", { runtime: ["ulimits", readUlimits] }),
  use_api_socket: keyRow("refused", "mount /var/run/docker.sock if the service needs the engine's API"),
  user: keyRow("engine", "", { container: ["user", readUser] }),
  userns_mode: keyRow("engine", "host", { runtime: ["usernsMode", namespaceOf(["host"])] }),
  uts: keyRow("engine", "host", { runtime: ["utsMode", namespaceOf(["host"])] }),
  volumes: keyRow(
    "davit",
    "named volumes keep their data on one node; absolute paths are on the node; for relative paths, davit copies a file to the nodes and a folder into a volume",
    { merge: "targets" },
  ),
  volumes_from: keyRow("refused", "name the volume in both services", { merge: "texts" }),
  working_dir: keyRow("engine", "", { container: ["workingDir", readWorkingDir] }),
} satisfies KeyTable;

/** All service keys of the Compose specification, including nested keys. */
export const SERVICE_KEYS: KeyTable = {
  ...Object.fromEntries(Object.entries(DIRECT_KEYS).map(([key, row]) => [`${SERVICE}.${key}`, row])),
  [`${SERVICE}.blkio_config.weight`]: engine,
  ...rowsUnder(
    `${SERVICE}.blkio_config`,
    keyRow("engine", "", { merge: "paths" }),
    "weight_device device_read_bps device_read_iops device_write_bps device_write_iops",
  ),
  ...rowsUnder(`${SERVICE}.blkio_config.weight_device`, engine, "path weight"),
  ...rowsUnder(`${SERVICE}.blkio_config.device_read_bps`, engine, "path rate"),
  ...rowsUnder(`${SERVICE}.blkio_config.device_read_iops`, engine, "path rate"),
  ...rowsUnder(`${SERVICE}.blkio_config.device_write_bps`, engine, "path rate"),
  ...rowsUnder(`${SERVICE}.blkio_config.device_write_iops`, engine, "path rate"),
  ...rowsUnder(`${SERVICE}.build`, davit, "context dockerfile dockerfile_inline"),
  ...rowsUnder(`${SERVICE}.build`, mergedByName, "args labels extra_hosts"),
  ...rowsUnder(`${SERVICE}.build`, davit, "cache_from tags target network platforms shm_size no_cache pull"),
  [`${SERVICE}.build.additional_contexts`]: { ...unsupportedBuildOption, merge: "named" },
  ...rowsUnder(
    `${SERVICE}.build`,
    unsupportedBuildOption,
    "cache_to entitlements isolation privileged provenance sbom ulimits",
  ),
  ...rowsUnder(`${SERVICE}.build`, davit, "secrets"),
  ...rowsUnder(`${SERVICE}.build`, mergedByName, "ssh"),
  ...rowsUnder(`${SERVICE}.build.secrets`, davit, "source target"),
  ...rowsUnder(`${SERVICE}.build.secrets`, keyRow("refused", "set it in the Dockerfile's RUN --mount"), "uid gid mode"),
  ...rowsUnder(`${SERVICE}.configs`, davit, "source target uid gid mode"),
  ...rowsUnder(`${SERVICE}.depends_on.*`, davit, "condition restart required"),
  ...rowsUnder(`${SERVICE}.devices`, engine, "source target permissions"),
  ...rowsUnder(`${SERVICE}.env_file`, davit, "path required"),
  [`${SERVICE}.env_file.format`]: keyRow("davit", "raw: values are taken literally, without quotes and variables"),
  ...rowsUnder(`${SERVICE}.extends`, davit, "file service"),
  ...rowsUnder(`${SERVICE}.gpus`, engine, "capabilities count device_ids driver options"),
  [`${SERVICE}.healthcheck.test`]: keyRow("davit", "", { merge: "replace" }),
  ...rowsUnder(`${SERVICE}.healthcheck`, davit, "interval timeout retries start_period start_interval disable"),
  ...rowsUnder(`${SERVICE}.logging`, engine, "driver options"),
  [`${SERVICE}.networks.*.aliases`]: keyRow("davit", "", { merge: "texts" }),
  [`${SERVICE}.networks.*.priority`]: keyRow("ignored", singleInterfaceNote),
  [`${SERVICE}.networks.*.gw_priority`]: keyRow("ignored", singleInterfaceNote),
  [`${SERVICE}.networks.*.driver_opts`]: keyRow("ignored", singleInterfaceNote),
  [`${SERVICE}.networks.*.interface_name`]: keyRow("refused", singleInterfaceNote),
  [`${SERVICE}.networks.*.ipv4_address`]: staticAddress,
  [`${SERVICE}.networks.*.ipv6_address`]: staticAddress,
  [`${SERVICE}.networks.*.link_local_ips`]: keyRow("refused", singleInterfaceNote, { merge: "texts" }),
  [`${SERVICE}.networks.*.mac_address`]: keyRow("refused", "davit assigns the addresses"),
  ...rowsUnder(`${SERVICE}.ports`, davit, "target published protocol"),
  [`${SERVICE}.ports.host_ip`]: keyRow("davit", "an IPv4 address; `::` means every address"),
  [`${SERVICE}.ports.mode`]: keyRow(
    "davit",
    "ingress (default): published on every node; host: published on the task's node only",
  ),
  [`${SERVICE}.ports.name`]: keyRow("davit", "used in SRV records if it is a valid DNS label: `_web._tcp.shop`"),
  [`${SERVICE}.ports.app_protocol`]: keyRow("davit", "also used in SRV records; davit forwards plain TCP or UDP"),
  ...rowsUnder(`${SERVICE}.post_start`, davit, "command user privileged working_dir environment"),
  ...rowsUnder(`${SERVICE}.pre_stop`, davit, "command user privileged working_dir environment"),
  ...rowsUnder(`${SERVICE}.secrets`, davit, "source target uid gid mode"),
  ...rowsUnder(`${SERVICE}.ulimits.*`, engine, "soft hard"),
  ...rowsUnder(`${SERVICE}.volumes`, davit, "type source target read_only bind volume tmpfs"),
  [`${SERVICE}.volumes.consistency`]: keyRow("ignored", "it is only for Docker Desktop"),
  [`${SERVICE}.volumes.image`]: keyRow("not yet", "put the files into the service's image"),
  [`${SERVICE}.volumes.bind.create_host_path`]: keyRow(
    "davit",
    "default: true; a missing directory is created on the node",
  ),
  [`${SERVICE}.volumes.bind.propagation`]: engine,
  [`${SERVICE}.volumes.bind.recursive`]: keyRow("not yet", "bind mounts always include the mounts below them"),
  [`${SERVICE}.volumes.bind.selinux`]: keyRow("ignored", "label the directory on the nodes"),
  [`${SERVICE}.volumes.volume.nocopy`]: engine,
  [`${SERVICE}.volumes.volume.subpath`]: keyRow("engine", "Docker 26 or newer on the nodes"),
  [`${SERVICE}.volumes.volume.labels`]: keyRow("ignored", "set the labels in the top-level 'volumes' section"),
  ...rowsUnder(`${SERVICE}.volumes.tmpfs`, engine, "size mode"),
};
