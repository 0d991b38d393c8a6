// Translates a container's specification back to the keys of a Compose file. Pure.

import type {
  BlockIoLimits,
  ContainerSpec,
  DeviceRate,
  Hook,
  Mount,
  RuntimeOptions,
} from "../../contract/container.ts";
import { BUNDLE_FOLDER, FUNCTION_IMAGE, RUNTIME_VARIABLES } from "../../core/model/function.ts";
import { shortReference } from "../../core/model/image.ts";
import {
  converted,
  duration,
  fields,
  items,
  itemSetting,
  masked,
  maskedSetting,
  nonEmpty,
  type Setting,
  settingsAt,
  size,
} from "./settings.ts";

const microseconds = (amount: number): string => `${amount}us`;
const byteRate = ({ path, rate }: DeviceRate): object => ({ path, rate: size(rate) });

const blockIoSettings = fields<BlockIoLimits>({
  weight: "blkio_config.weight",
  weightDevices: items("blkio_config.weight_device"),
  readBytes: items("blkio_config.device_read_bps", byteRate),
  writeBytes: items("blkio_config.device_write_bps", byteRate),
  readOperations: items("blkio_config.device_read_iops"),
  writeOperations: items("blkio_config.device_write_iops"),
});

const runtimeSettings = fields<RuntimeOptions>({
  capAdd: "cap_add",
  capDrop: "cap_drop",
  privileged: "privileged",
  securityOpt: "security_opt",
  sysctls: "sysctls",
  ulimits: (limits) => limits.flatMap(({ name, ...limit }) => settingsAt(`ulimits.${name}`, limit)),
  shmSizeBytes: converted("shm_size", size),
  devices: items("devices", ({ source, target, permissions }) => `${source}:${target}:${permissions}`),
  extraHosts: "extra_hosts",
  dns: "dns",
  dnsSearch: "dns_search",
  dnsOptions: "dns_opt",
  pidMode: "pid",
  ipcMode: "ipc",
  utsMode: "uts",
  usernsMode: "userns_mode",
  cgroupNamespace: "cgroup",
  cgroupParent: "cgroup_parent",
  oomScoreAdj: "oom_score_adj",
  oomKillDisable: "oom_kill_disable",
  annotations: "annotations",
  deviceCgroupRules: "device_cgroup_rules",
  deviceRequests: items("deploy.resources.reservations.devices", ({ driver, count, ids, capabilities, options }) => ({
    driver,
    count: count === -1 ? "all" : count,
    device_ids: ids,
    capabilities: capabilities.flat(),
    options: Object.keys(options).length === 0 ? undefined : options,
  })),
  runtimeName: "runtime",
  storageOptions: "storage_opt",
  blkio: blockIoSettings,
  cpuShares: "cpu_shares",
  cpuPeriodUs: converted("cpu_period", microseconds),
  cpuQuotaUs: converted("cpu_quota", microseconds),
  cpuRealtimePeriodUs: converted("cpu_rt_period", microseconds),
  cpuRealtimeRuntimeUs: converted("cpu_rt_runtime", microseconds),
  cpuset: "cpuset",
  memorySwapBytes: converted("memswap_limit", size),
  memorySwappiness: "mem_swappiness",
});

export const containerSettings = fields<ContainerSpec>({
  image: converted("image", (image) => (image === FUNCTION_IMAGE ? undefined : shortReference(image))),
  pullPolicy: converted("pull_policy", (policy) => (policy === "missing" ? undefined : policy)),
  entrypoint: "entrypoint",
  command: "command",
  mounts: (mounts) => mounts.map((mount) => itemSetting(...describeMount(mount), mount)),
  env: (env) => Object.entries(env).flatMap(([name, value]) => variableSettings(name, value)),
  secretEnv: (variables) =>
    variables.map((entry) => itemSetting(`x-davit.secret_env.${entry.variable}`, entry.secret, entry)),
  labels: "labels",
  workingDir: "working_dir",
  user: "user",
  groups: "group_add",
  hostname: "hostname",
  domainname: "domainname",
  init: "init",
  tty: "tty",
  openStdin: "stdin_open",
  readOnly: "read_only",
  logging: "logging",
  networkMode: "network_mode",
  postStart: items("post_start", describeHook),
  preStop: items("pre_stop", describeHook),
  stopGraceMs: converted("stop_grace_period", duration),
  stopSignal: "stop_signal",
  runtime: runtimeSettings,
});

/** davit passes a function's own settings as variables, which the user did not write under `environment`. */
function variableSettings(name: string, value: string): readonly Setting[] {
  if (name === RUNTIME_VARIABLES.hasSchedule) return [];
  if (name !== RUNTIME_VARIABLES.timeoutMs) return [maskedSetting(`environment.${name}`, value)];
  // viewers get a placeholder instead of the number
  const key = "x-davit.function.timeout";
  return Number(value) > 0 ? settingsAt(key, duration(Number(value))) : [maskedSetting(key, value)];
}

function describeHook({ argv, user, workingDir, privileged, env }: Hook): object {
  return { command: argv, user, working_dir: workingDir, privileged, environment: masked(env) };
}

function describeMount(mount: Mount): readonly [key: string, value: unknown] {
  const { target } = mount;
  const shortSyntax = (source: string, options: readonly (string | false | undefined)[]): string =>
    [source, target, nonEmpty(options.filter(Boolean))?.join(",")].filter(Boolean).join(":");
  switch (mount.kind) {
    case "volume": {
      const { volume: source, readOnly, noCopy, subpath } = mount;
      return subpath === undefined
        ? ["volumes", shortSyntax(source, [readOnly && "ro", noCopy && "nocopy"])]
        : ["volumes", { source, target, read_only: readOnly, volume: { subpath, nocopy: noCopy } }];
    }
    case "bind":
      return ["volumes", shortSyntax(mount.source, [mount.readOnly && "ro", mount.propagation])];
    case "folder":
      return target === BUNDLE_FOLDER
        ? ["x-davit.function.file", mount.name]
        : ["volumes", shortSyntax(mount.name, ["ro"])];
    case "tmpfs": {
      const { sizeBytes, mode, options = [] } = mount;
      const sizeOption = sizeBytes !== undefined && `size=${size(sizeBytes)}`;
      return ["tmpfs", shortSyntax("", [sizeOption, mode !== undefined && `mode=${octal(mode)}`, ...options])];
    }
    case "config":
      return ["configs", { source: mount.name, target, uid: mount.uid, gid: mount.gid, mode: octal(mount.mode) }];
    case "secret":
      return ["secrets", { source: mount.secret, target, uid: mount.uid, gid: mount.gid, mode: octal(mount.mode) }];
  }
}

function octal(mode: number): string {
  return mode.toString(8).padStart(4, "0");
}
