// Defines one row per service key: support level, note, merge rule, and the spec field that it maps to. Keys that are
// combined into one field, such as ports and volumes, are read in spec/service.ts. docs/compose.md is generated from
// these rows.

import { readBlockIo } from "../values/block-io.ts";
import { readCommandLine } from "../values/command-line.ts";
import {
  readCapabilities,
  readDnsServers,
  readHostname,
  readStopSignal,
  readUser,
  readWorkingDir,
} from "../values/engine-values.ts";
import {
  readBool,
  readByteSize,
  readTextMap,
  namespaceModeReader,
  readCpuset,
  readDevices,
  readExtraHosts,
  readLogging,
  readMicroseconds,
  readDeviceCgroupRules,
  readSwap,
  readUlimits,
  readSortedList,
  readSortedUniqueList,
  trueOrUndefined,
  readNonEmptyText,
  readTextList,
  integerReader,
  enumReader,
} from "../values/fields.ts";
import { type KeyTable, rowsForChildKeys, keyRow } from "../values/key-row.ts";

const passedToDocker = keyRow("engine");
const handledByDavit = keyRow("davit");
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
const SERVICE_PATH = "services.*";

/**
 * The keys directly under a service. The support level "davit" means that davit implements the key; "engine" means that
 * it is passed to Docker; "ignored" gives a warning; "refused" and "not yet" reject the file.
 */
const DIRECT_KEYS = {
  annotations: keyRow("engine", "Docker 24 or newer on the nodes", {
    merge: "named",
    runtime: ["annotations", readTextMap],
  }),
  attach: keyRow("ignored", "davit runs services in the background: use `davit service logs -f`"),
  blkio_config: keyRow("engine", "", { runtime: ["blkio", readBlockIo] }),
  build: keyRow(
    "davit",
    "`davit deploy --build` builds the image and sends it to the cluster, or to the registry in its image name",
    {
      merge: "build",
    },
  ),
  cap_add: keyRow("engine", "", { merge: "texts", runtime: ["capAdd", readCapabilities] }),
  cap_drop: keyRow("engine", "", { merge: "texts", runtime: ["capDrop", readCapabilities] }),
  cgroup: keyRow("engine", "host, private", { runtime: ["cgroupNamespace", enumReader(["host", "private"])] }),
  cgroup_parent: keyRow("engine", "", { runtime: ["cgroupParent", readNonEmptyText] }),
  command: keyRow("engine", "", { merge: "replace", container: ["command", readCommandLine] }),
  configs: keyRow("davit", "read-only files that davit copies to the nodes; a changed file replaces the tasks", {
    merge: "configs",
  }),
  container_name: keyRow("davit", "a DNS name for other services; the container itself is called service.slot.id"),
  cpu_count: keyRow("refused", `${windowsOnlyNote}; use cpus`),
  cpu_percent: keyRow("refused", `${windowsOnlyNote}; use cpus`),
  cpu_period: keyRow("engine", "", { runtime: ["cpuPeriodUs", readMicroseconds] }),
  cpu_quota: keyRow("engine", "", { runtime: ["cpuQuotaUs", readMicroseconds] }),
  cpu_rt_period: keyRow("engine", "", { runtime: ["cpuRealtimePeriodUs", readMicroseconds] }),
  cpu_rt_runtime: keyRow("engine", "", { runtime: ["cpuRealtimeRuntimeUs", readMicroseconds] }),
  cpu_shares: keyRow("engine", "", { runtime: ["cpuShares", integerReader(0, 262_144)] }),
  cpus: keyRow("engine", "a limit; deploy.resources.limits.cpus takes precedence"),
  cpuset: keyRow("engine", "", { runtime: ["cpuset", readCpuset] }),
  credential_spec: keyRow("refused", windowsOnlyNote),
  depends_on: keyRow(
    "davit",
    "sets the start order, at the first start and at each change of the stack; see [scheduling.md](scheduling.md#depends_on)",
    {
      merge: "named",
    },
  ),
  deploy: keyRow("davit", "scheduling, replicas, updates, resources"),
  develop: keyRow("ignored", "it is only for docker compose watch"),
  device_cgroup_rules: keyRow("engine", "", { merge: "texts", runtime: ["deviceCgroupRules", readDeviceCgroupRules] }),
  devices: keyRow("engine", "", { merge: "targets", runtime: ["devices", readDevices] }),
  dns: keyRow("engine", "", { merge: "texts", runtime: ["dns", readDnsServers] }),
  dns_opt: keyRow("engine", "", { merge: "texts", runtime: ["dnsOptions", readTextList] }),
  dns_search: keyRow("engine", "", { merge: "texts", runtime: ["dnsSearch", readTextList] }),
  domainname: keyRow("engine", "", { container: ["domainname", readNonEmptyText] }),
  entrypoint: keyRow("engine", "", { merge: "replace", container: ["entrypoint", readCommandLine] }),
  env_file: keyRow("davit", "read on the machine where `davit deploy` runs", { merge: "envFiles" }),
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
    "with host-gateway, a task reaches the programs on its node, unless its stack is confined",
    {
      merge: "hosts",
      runtime: ["extraHosts", readExtraHosts],
    },
  ),
  gpus: keyRow("engine", "a device request; the nodes need the driver's container toolkit"),
  group_add: keyRow("engine", "", { merge: "texts", container: ["groups", readSortedList] }),
  healthcheck: keyRow(
    "davit",
    "run by the node's agent; without 'test', davit uses the image's HEALTHCHECK with the times given here",
  ),
  hostname: keyRow("engine", "also a DNS name for other services", {
    container: ["hostname", readHostname],
  }),
  image: keyRow("engine", "required, unless the service has build, x-davit.function or x-davit.program"),
  init: keyRow("engine", "", { container: ["init", readBool] }),
  ipc: keyRow("engine", "none, private, shareable, host", {
    runtime: ["ipcMode", namespaceModeReader(["none", "private", "shareable", "host"])],
  }),
  isolation: keyRow("refused", windowsOnlyNote),
  label_file: keyRow("davit", "read on the machine where `davit deploy` runs", { merge: "texts" }),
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
    runtime: ["memorySwappiness", integerReader(0, 100)],
  }),
  memswap_limit: keyRow("engine", "", { runtime: ["memorySwapBytes", readSwap] }),
  models: keyRow("refused", "run the model as a separate service"),
  network_mode: keyRow(
    "davit",
    "host, none, bridge (default), [service:NAME](network.md#sidecars), or the name of a network; 'container:NAME' is refused",
  ),
  networks: keyRow("davit", "services without a common network cannot reach each other", { merge: "named" }),
  oom_kill_disable: keyRow("engine", "no effect on hosts with cgroup v2", {
    runtime: ["oomKillDisable", trueOrUndefined],
  }),
  oom_score_adj: keyRow("engine", "", { runtime: ["oomScoreAdj", integerReader(-1_000, 1_000)] }),
  pid: keyRow("engine", "host", { runtime: ["pidMode", namespaceModeReader(["host"])] }),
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
  privileged: keyRow("engine", "", { runtime: ["privileged", trueOrUndefined] }),
  profiles: keyRow("davit", "chosen with --profile", { merge: "texts" }),
  provider: keyRow("refused", "run it as a service"),
  pull_policy: keyRow("davit", "missing (default), always or never; other values are refused"),
  pull_refresh_after: keyRow("not yet", "use pull_policy: always"),
  read_only: keyRow("engine", "", { container: ["readOnly", trueOrUndefined] }),
  restart: keyRow("davit", "the node's agent restarts the container; deploy.restart_policy takes precedence"),
  runtime: keyRow("engine", "", { runtime: ["runtimeName", readNonEmptyText] }),
  scale: keyRow("davit", "deploy.replicas takes precedence"),
  secrets: keyRow("davit", "read-only files in memory, in /run/secrets; a changed value replaces the tasks", {
    merge: "secrets",
  }),
  security_opt: keyRow("engine", "", { merge: "texts", runtime: ["securityOpt", readSortedUniqueList] }),
  shm_size: keyRow("engine", "", { runtime: ["shmSizeBytes", readByteSize] }),
  stdin_open: keyRow("engine", "", { container: ["openStdin", trueOrUndefined] }),
  stop_grace_period: keyRow("davit", "time between SIGTERM and SIGKILL; default: 10s"),
  stop_signal: keyRow("engine", "", { container: ["stopSignal", readStopSignal] }),
  storage_opt: keyRow("engine", "if the node's storage driver supports it", {
    merge: "named",
    runtime: ["storageOptions", readTextMap],
  }),
  sysctls: keyRow("engine", "", { merge: "named", runtime: ["sysctls", readTextMap] }),
  tmpfs: keyRow("engine", "with size, mode, uid, gid, exec, ro and all other options of the engine", {
    merge: "texts",
  }),
  tty: keyRow("engine", "", { container: ["tty", trueOrUndefined] }),
  ulimits: keyRow(
    "engine",
    "without nofile here or in Docker's default-ulimits, a container gets the node's hard limit of open files",
    { runtime: ["ulimits", readUlimits] },
  ),
  use_api_socket: keyRow("refused", "mount /var/run/docker.sock if the service needs the engine's API"),
  user: keyRow("engine", "", { container: ["user", readUser] }),
  userns_mode: keyRow("engine", "host", { runtime: ["usernsMode", namespaceModeReader(["host"])] }),
  uts: keyRow("engine", "host", { runtime: ["utsMode", namespaceModeReader(["host"])] }),
  volumes: keyRow(
    "davit",
    "named volumes keep their data on one node; absolute paths are on the node; davit copies a relative path into a volume, or with :ro to each node",
    { merge: "targets" },
  ),
  volumes_from: keyRow("refused", "name the volume in both services", { merge: "texts" }),
  working_dir: keyRow("engine", "", { container: ["workingDir", readWorkingDir] }),
} satisfies KeyTable;

/** All service keys of the Compose specification, including nested keys. */
export const SERVICE_KEYS: KeyTable = {
  ...Object.fromEntries(Object.entries(DIRECT_KEYS).map(([key, row]) => [`${SERVICE_PATH}.${key}`, row])),
  [`${SERVICE_PATH}.blkio_config.weight`]: passedToDocker,
  ...rowsForChildKeys(
    `${SERVICE_PATH}.blkio_config`,
    keyRow("engine", "", { merge: "paths" }),
    "weight_device device_read_bps device_read_iops device_write_bps device_write_iops",
  ),
  ...rowsForChildKeys(`${SERVICE_PATH}.blkio_config.weight_device`, passedToDocker, "path weight"),
  ...rowsForChildKeys(`${SERVICE_PATH}.blkio_config.device_read_bps`, passedToDocker, "path rate"),
  ...rowsForChildKeys(`${SERVICE_PATH}.blkio_config.device_read_iops`, passedToDocker, "path rate"),
  ...rowsForChildKeys(`${SERVICE_PATH}.blkio_config.device_write_bps`, passedToDocker, "path rate"),
  ...rowsForChildKeys(`${SERVICE_PATH}.blkio_config.device_write_iops`, passedToDocker, "path rate"),
  ...rowsForChildKeys(`${SERVICE_PATH}.build`, handledByDavit, "context dockerfile dockerfile_inline"),
  ...rowsForChildKeys(`${SERVICE_PATH}.build`, mergedByName, "args labels extra_hosts"),
  ...rowsForChildKeys(
    `${SERVICE_PATH}.build`,
    handledByDavit,
    "cache_from tags target network platforms shm_size no_cache pull",
  ),
  [`${SERVICE_PATH}.build.additional_contexts`]: { ...unsupportedBuildOption, merge: "named" },
  ...rowsForChildKeys(
    `${SERVICE_PATH}.build`,
    unsupportedBuildOption,
    "cache_to entitlements isolation privileged provenance sbom ulimits",
  ),
  ...rowsForChildKeys(`${SERVICE_PATH}.build`, handledByDavit, "secrets"),
  ...rowsForChildKeys(`${SERVICE_PATH}.build`, mergedByName, "ssh"),
  ...rowsForChildKeys(`${SERVICE_PATH}.build.secrets`, handledByDavit, "source target"),
  ...rowsForChildKeys(
    `${SERVICE_PATH}.build.secrets`,
    keyRow("refused", "set it in the Dockerfile's RUN --mount"),
    "uid gid mode",
  ),
  ...rowsForChildKeys(`${SERVICE_PATH}.configs`, handledByDavit, "source target uid gid mode"),
  ...rowsForChildKeys(`${SERVICE_PATH}.depends_on.*`, handledByDavit, "condition restart required"),
  ...rowsForChildKeys(`${SERVICE_PATH}.devices`, passedToDocker, "source target permissions"),
  ...rowsForChildKeys(`${SERVICE_PATH}.env_file`, handledByDavit, "path required"),
  [`${SERVICE_PATH}.env_file.format`]: keyRow("davit", "raw: values are taken literally, without quotes and variables"),
  ...rowsForChildKeys(`${SERVICE_PATH}.extends`, handledByDavit, "file service"),
  ...rowsForChildKeys(`${SERVICE_PATH}.gpus`, passedToDocker, "capabilities count device_ids driver options"),
  [`${SERVICE_PATH}.healthcheck.test`]: keyRow("davit", "", { merge: "replace" }),
  ...rowsForChildKeys(
    `${SERVICE_PATH}.healthcheck`,
    handledByDavit,
    "interval timeout retries start_period start_interval disable",
  ),
  ...rowsForChildKeys(`${SERVICE_PATH}.logging`, passedToDocker, "driver options"),
  [`${SERVICE_PATH}.networks.*.aliases`]: keyRow("davit", "", { merge: "texts" }),
  [`${SERVICE_PATH}.networks.*.priority`]: keyRow("ignored", singleInterfaceNote),
  [`${SERVICE_PATH}.networks.*.gw_priority`]: keyRow("ignored", singleInterfaceNote),
  [`${SERVICE_PATH}.networks.*.driver_opts`]: keyRow("ignored", singleInterfaceNote),
  [`${SERVICE_PATH}.networks.*.interface_name`]: keyRow("refused", singleInterfaceNote),
  [`${SERVICE_PATH}.networks.*.ipv4_address`]: staticAddress,
  [`${SERVICE_PATH}.networks.*.ipv6_address`]: staticAddress,
  [`${SERVICE_PATH}.networks.*.link_local_ips`]: keyRow("refused", singleInterfaceNote, { merge: "texts" }),
  [`${SERVICE_PATH}.networks.*.mac_address`]: keyRow("refused", "davit assigns the addresses"),
  ...rowsForChildKeys(`${SERVICE_PATH}.ports`, handledByDavit, "target published protocol"),
  [`${SERVICE_PATH}.ports.host_ip`]: keyRow(
    "davit",
    "an IPv4 address; `0.0.0.0` means all IPv4 addresses, and `::` also the IPv6 ones",
  ),
  [`${SERVICE_PATH}.ports.mode`]: keyRow(
    "davit",
    "ingress (default): published on every node; host: published on the task's node only",
  ),
  [`${SERVICE_PATH}.ports.name`]: keyRow("davit", "used in SRV records if it is a valid DNS label: `_web._tcp.shop`"),
  [`${SERVICE_PATH}.ports.app_protocol`]: keyRow("davit", "also used in SRV records; davit forwards plain TCP or UDP"),
  ...rowsForChildKeys(`${SERVICE_PATH}.post_start`, handledByDavit, "command user privileged working_dir environment"),
  ...rowsForChildKeys(`${SERVICE_PATH}.pre_stop`, handledByDavit, "command user privileged working_dir environment"),
  ...rowsForChildKeys(`${SERVICE_PATH}.secrets`, handledByDavit, "source target uid gid mode"),
  ...rowsForChildKeys(`${SERVICE_PATH}.ulimits.*`, passedToDocker, "soft hard"),
  ...rowsForChildKeys(`${SERVICE_PATH}.volumes`, handledByDavit, "type source target read_only bind volume tmpfs"),
  [`${SERVICE_PATH}.volumes.consistency`]: keyRow("ignored", "it is only for Docker Desktop"),
  [`${SERVICE_PATH}.volumes.image`]: keyRow("not yet", "put the files into the service's image"),
  [`${SERVICE_PATH}.volumes.bind.create_host_path`]: keyRow(
    "davit",
    "default: true; a missing directory is created on the node",
  ),
  [`${SERVICE_PATH}.volumes.bind.propagation`]: passedToDocker,
  [`${SERVICE_PATH}.volumes.bind.recursive`]: keyRow("not yet", "bind mounts always include the mounts below them"),
  [`${SERVICE_PATH}.volumes.bind.selinux`]: keyRow("ignored", "label the directory on the nodes"),
  [`${SERVICE_PATH}.volumes.volume.nocopy`]: passedToDocker,
  [`${SERVICE_PATH}.volumes.volume.subpath`]: keyRow("engine", "Docker 26 or newer on the nodes"),
  [`${SERVICE_PATH}.volumes.volume.labels`]: keyRow("ignored", "set the labels in the top-level 'volumes' section"),
  ...rowsForChildKeys(`${SERVICE_PATH}.volumes.tmpfs`, passedToDocker, "size mode"),
};
