// Maps a container's runtime options to the fields of Docker's HostConfig, so that they mean the same on all versions.

import type { BlockIoLimits, DeviceRate, DeviceRequest } from "#contract/services/container.ts";
import type { ContainerSpec, RuntimeOptions } from "#core/model/services/service-spec.ts";

type Fields = Readonly<Record<string, unknown>>;

/** `openFilesLimit` is for containers without a limit of their own. */
export type EngineTraits = {
  readonly apiVersion?: string;
  readonly openFilesLimit?: number | undefined;
  readonly hostGateway?: string | undefined;
  readonly cgroupDriver?: string | undefined;
};

/** Matches the address of an entry in `extraHosts` that means the host. */
export const HOST_GATEWAY = /(?<=:)host-gateway$/;

/** From API 1.48 (Docker 28) on, the sysctls of an interface are refused unless they are options of its endpoint. */
const FIRST_API_WITH_ENDPOINT_SYSCTLS = 48;
/** The option is a list with commas, so a comma in a value would set a second sysctl, without its grant. */
const INTERFACE_SYSCTL = /^net\.\w+\.\w+\.eth0\.[^,]+$/;

/** Returns the runtime options for this engine, and the fields that the container's network endpoint needs. */
export function adaptToEngine(
  { runtime: given, networkMode }: ContainerSpec,
  { apiVersion = "1.41", openFilesLimit, hostGateway }: EngineTraits,
): { readonly runtime: RuntimeOptions; readonly endpoint: Fields } {
  const runtime =
    hostGateway === undefined
      ? given
      : { ...given, extraHosts: (given.extraHosts ?? []).map((entry) => entry.replace(HOST_GATEWAY, hostGateway)) };
  const { ulimits = [], sysctls = {} } = runtime;
  const withLimit =
    openFilesLimit === undefined || ulimits.some(({ name }) => name === "nofile")
      ? runtime
      : { ...runtime, ulimits: [...ulimits, { name: "nofile", soft: openFilesLimit, hard: openFilesLimit }] };
  const { moved, others = [] } = Object.groupBy(Object.entries(sysctls), (entry) =>
    INTERFACE_SYSCTL.test(entry.join("=")) ? "moved" : "others",
  );
  if (
    moved === undefined ||
    networkMode !== undefined ||
    Number(apiVersion.split(".")[1]) < FIRST_API_WITH_ENDPOINT_SYSCTLS
  )
    return { runtime: withLimit, endpoint: {} };
  const option = moved.map((entry) => entry.join("=").replace(".eth0.", ".IFNAME.")).join(",");
  return {
    runtime: { ...withLimit, sysctls: Object.fromEntries(others) },
    endpoint: { DriverOpts: { "com.docker.network.endpoint.sysctls": option } },
  };
}

/**
 * Returns the HostConfig fields for a spec's runtime options. Unset options are omitted, so Docker's defaults apply.
 */
export function runtimeConfig(runtime: RuntimeOptions): Fields {
  return omitUndefined({
    CapAdd: runtime.capAdd,
    CapDrop: runtime.capDrop,
    Privileged: runtime.privileged,
    SecurityOpt: runtime.securityOpt,
    Sysctls: runtime.sysctls,
    Ulimits: runtime.ulimits?.map((limit) => ({ Name: limit.name, Soft: limit.soft, Hard: limit.hard })),
    ShmSize: runtime.shmSizeBytes,
    ExtraHosts: runtime.extraHosts,
    DnsSearch: runtime.dnsSearch,
    DnsOptions: runtime.dnsOptions,
    PidMode: runtime.pidMode,
    IpcMode: runtime.ipcMode,
    UTSMode: runtime.utsMode,
    UsernsMode: runtime.usernsMode,
    CgroupnsMode: runtime.cgroupNamespace,
    CgroupParent: runtime.cgroupParent,
    OomScoreAdj: runtime.oomScoreAdj,
    OomKillDisable: runtime.oomKillDisable,
    Annotations: runtime.annotations,
    Runtime: runtime.runtimeName,
    StorageOpt: runtime.storageOptions,
    ...deviceFields(runtime),
    ...cpuFields(runtime),
    MemorySwap: runtime.memorySwapBytes,
    MemorySwappiness: runtime.memorySwappiness,
    ...blockIoFields(runtime.blkio),
  });
}

function deviceFields(runtime: RuntimeOptions): Fields {
  return {
    Devices: runtime.devices?.map((device) => ({
      PathOnHost: device.source,
      PathInContainer: device.target,
      CgroupPermissions: device.permissions,
    })),
    DeviceCgroupRules: runtime.deviceCgroupRules,
    DeviceRequests: runtime.deviceRequests?.map(deviceRequest),
  };
}

function deviceRequest(request: DeviceRequest): Fields {
  return omitUndefined({
    Driver: request.driver,
    Count: request.count,
    DeviceIDs: request.ids,
    Capabilities: request.capabilities,
    Options: request.options,
  });
}

function cpuFields(runtime: RuntimeOptions): Fields {
  return {
    CpuShares: runtime.cpuShares,
    CpuPeriod: runtime.cpuPeriodUs,
    CpuQuota: runtime.cpuQuotaUs,
    CpuRealtimePeriod: runtime.cpuRealtimePeriodUs,
    CpuRealtimeRuntime: runtime.cpuRealtimeRuntimeUs,
    CpusetCpus: runtime.cpuset,
  };
}

function blockIoFields(limits: BlockIoLimits = {}): Fields {
  const rates = (list: readonly DeviceRate[] | undefined): readonly Fields[] | undefined =>
    list?.map(({ path, rate }) => ({ Path: path, Rate: rate }));
  return {
    BlkioWeight: limits.weight,
    BlkioWeightDevice: limits.weightDevices?.map(({ path, weight }) => ({ Path: path, Weight: weight })),
    BlkioDeviceReadBps: rates(limits.readBytes),
    BlkioDeviceWriteBps: rates(limits.writeBytes),
    BlkioDeviceReadIOps: rates(limits.readOperations),
    BlkioDeviceWriteIOps: rates(limits.writeOperations),
  };
}

/** Returns the fields without those that are undefined. */
export function omitUndefined(fields: Fields): Fields {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}
