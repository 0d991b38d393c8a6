// Translates a container's specification back to the keys of a Compose file. Pure.

import type {
  BlockIoLimits,
  ContainerSpec,
  DeviceRate,
  Hook,
  Mount,
  RuntimeOptions,
} from "#contract/services/container.ts";
import { FILES_FOLDER } from "#core/model/functions/function-files.ts";
import { BUNDLE_FOLDER, FUNCTION_IMAGE, RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import { shortReference } from "#core/model/services/image.ts";
import { RUNTIME_KEYS } from "#core/model/services/runtime-keys.ts";
import {
  describeConverted,
  formatComposeDuration,
  describeFields,
  describeItems,
  itemSetting,
  maskValues,
  maskedSetting,
  nonEmpty,
  type Setting,
  settingsAt,
  formatComposeSize,
} from "./settings.ts";

const microseconds = (amount: number): string => `${amount}us`;
const byteRate = ({ path, rate }: DeviceRate): object => ({ path, rate: formatComposeSize(rate) });

const blockIoSettings = describeFields<BlockIoLimits>({
  weight: "blkio_config.weight",
  weightDevices: describeItems("blkio_config.weight_device"),
  readBytes: describeItems("blkio_config.device_read_bps", byteRate),
  writeBytes: describeItems("blkio_config.device_write_bps", byteRate),
  readOperations: describeItems("blkio_config.device_read_iops"),
  writeOperations: describeItems("blkio_config.device_write_iops"),
});

const runtimeSettings = describeFields<RuntimeOptions>({
  ...RUNTIME_KEYS,
  ulimits: (limits) => limits.flatMap(({ name, ...limit }) => settingsAt(`ulimits.${name}`, limit)),
  shmSizeBytes: describeConverted("shm_size", formatComposeSize),
  devices: describeItems("devices", ({ source, target, permissions }) => `${source}:${target}:${permissions}`),
  deviceRequests: describeItems(
    "deploy.resources.reservations.devices",
    ({ driver, count, ids, capabilities, options }) => ({
      driver,
      count: count === -1 ? "all" : count,
      device_ids: ids,
      capabilities: capabilities.flat(),
      options: Object.keys(options).length === 0 ? undefined : options,
    }),
  ),
  blkio: blockIoSettings,
  cpuPeriodUs: describeConverted("cpu_period", microseconds),
  cpuQuotaUs: describeConverted("cpu_quota", microseconds),
  cpuRealtimePeriodUs: describeConverted("cpu_rt_period", microseconds),
  cpuRealtimeRuntimeUs: describeConverted("cpu_rt_runtime", microseconds),
  memorySwapBytes: describeConverted("memswap_limit", formatComposeSize),
});

export const containerSettings = describeFields<ContainerSpec>({
  image: describeConverted("image", (image) => (image === FUNCTION_IMAGE ? undefined : shortReference(image))),
  pullPolicy: describeConverted("pull_policy", (policy) => (policy === "missing" ? undefined : policy)),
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
  postStart: describeItems("post_start", describeHook),
  preStop: describeItems("pre_stop", describeHook),
  stopGraceMs: describeConverted("stop_grace_period", formatComposeDuration),
  stopSignal: "stop_signal",
  runtime: runtimeSettings,
});

/**
 * davit passes the settings of a serverless function as environment variables. The user did not write those variables
 * under `environment`, so they are not shown there.
 */
function variableSettings(name: string, value: string): readonly Setting[] {
  if (name === RUNTIME_VARIABLES.hasSchedule || name === RUNTIME_VARIABLES.worker) return [];
  if (name === RUNTIME_VARIABLES.maxBodyBytes)
    return Number(value) > 0
      ? settingsAt("x-davit.function.max_body", formatComposeSize(Number(value)))
      : [maskedSetting("x-davit.function.max_body", value)];
  if (name !== RUNTIME_VARIABLES.timeoutMs) return [maskedSetting(`environment.${name}`, value)];
  // Users with the role `viewer` get a placeholder instead of the number.
  const key = "x-davit.function.timeout";
  return Number(value) > 0 ? settingsAt(key, formatComposeDuration(Number(value))) : [maskedSetting(key, value)];
}

function describeHook({ argv, user, workingDir, privileged, env }: Hook): object {
  return { command: argv, user, working_dir: workingDir, privileged, environment: maskValues(env) };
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
      if (target === FILES_FOLDER) return ["x-davit.function.files", mount.name];
      return target === BUNDLE_FOLDER
        ? ["x-davit.function.file", mount.name]
        : ["volumes", shortSyntax(mount.name, ["ro"])];
    case "tmpfs": {
      const { sizeBytes, mode, options = [] } = mount;
      const sizeOption = sizeBytes !== undefined && `size=${formatComposeSize(sizeBytes)}`;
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
