// Maps the runtime options that davit passes through unchanged to the fields of Docker's HostConfig.

import type { BlockIoLimits, DeviceRate, DeviceRequest } from "../../../src/contract/container.ts";
import type { RuntimeOptions } from "../../../src/core/model/service-spec.ts";

type Fields = Readonly<Record<string, unknown>>;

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
    Dns: runtime.dns,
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
