// Converts limits and reservations to the `resources` of a container, including GPUs and other extended resources.
// Kubernetes uses a limit as the request if there is no reservation. Pure.

import type { DeviceRequest } from "#contract/services/container.ts";
import type { ServiceContext } from "../base/context.ts";
import { type ManifestFields, definedFields, formatValue, type ManifestValue } from "../base/manifest.ts";
import { isQualifiedName } from "../base/names.ts";
import { byteQuantity, cpuQuantity } from "../base/quantities.ts";
import { sizeToQuantity } from "../base/volumes.ts";

const DEFAULT_PERIOD_US = 100_000;
const NVIDIA_GPU = "nvidia.com/gpu";

export function resourcesOf(context: ServiceContext): ManifestValue {
  const { spec, addNote } = context;
  const { limits, reservations } = spec.template.resources;
  const extendedResources = extendedResourcesOf(context);
  const cpuLimit = cpuLimitOf(context);
  const requestOf = (key: string, reserved: number, limit: number): number | undefined => {
    if (reserved <= 0) return undefined;
    if (limit <= 0 || reserved <= limit) return reserved;
    addNote(
      `deploy.resources.reservations.${key}`,
      `${reserved} is above the limit: the export uses the limit`,
      "raise the limit",
    );
    return limit;
  };
  const cpus = requestOf("cpus", reservations.cpus, cpuLimit);
  const memory = requestOf("memory", reservations.memoryBytes, limits.memoryBytes);
  if (limits.pids > 0)
    addNote(
      "pids_limit",
      `${limits.pids}: a pod cannot limit its processes`,
      "set podPidsLimit in the configuration of the kubelets",
    );
  return definedFields({
    limits: definedFields({
      ...(cpuLimit > 0 ? { cpu: cpuQuantity(cpuLimit) } : {}),
      ...(limits.memoryBytes > 0 ? { memory: byteQuantity(limits.memoryBytes) } : {}),
      ...storageLimitOf(context),
      ...extendedResources,
    }),
    requests: definedFields({
      ...(cpus === undefined ? {} : { cpu: cpuQuantity(cpus) }),
      ...(memory === undefined ? {} : { memory: byteQuantity(memory) }),
      ...extendedResources,
    }),
  });
}

/** Returns the CPU limit from `cpus`, or else from cpu_quota / cpu_period. 0 means no limit. */
function cpuLimitOf({ spec, addNote }: ServiceContext): number {
  const { cpuPeriodUs, cpuQuotaUs } = spec.template.container.runtime;
  const { cpus } = spec.template.resources.limits;
  if (cpuPeriodUs !== undefined && cpuPeriodUs !== DEFAULT_PERIOD_US)
    addNote(
      "cpu_period",
      `${cpuPeriodUs}: the kubelets decide the period`,
      "set cpuCFSQuotaPeriod in their configuration",
    );
  if (cpuQuotaUs === undefined || cpuQuotaUs <= 0) return cpus;
  if (cpus > 0) addNote("cpu_quota", `${cpuQuotaUs}: the limit of ${cpus} CPUs takes precedence`, "remove one of them");
  return cpus > 0 ? cpus : cpuQuotaUs / Math.max(1, cpuPeriodUs ?? DEFAULT_PERIOD_US);
}

function storageLimitOf({ spec, addNote }: ServiceContext): ManifestFields {
  const { size, ...otherOptions } = spec.template.container.runtime.storageOptions ?? {};
  const amount = size === undefined ? undefined : sizeToQuantity(size);
  const unsupported = [...Object.keys(otherOptions), ...(size !== undefined && amount === undefined ? ["size"] : [])];
  if (unsupported.length > 0)
    addNote("storage_opt", `${unsupported.join(", ")}: Kubernetes has no such option`, "use only storage_opt: size");
  return amount === undefined ? {} : { "ephemeral-storage": amount };
}

function extendedResourcesOf({ spec, addNote }: ServiceContext): Readonly<Record<string, string>> {
  const extendedResources: Record<string, string> = {};
  for (const [kind, amount] of Object.entries(spec.template.resources.reservations.generic)) {
    if (amount <= 0) continue;
    if (kind.includes("/") && isQualifiedName(kind)) extendedResources[kind] = String(Math.ceil(amount));
    else
      addNote(
        "deploy.resources.reservations.generic_resources",
        `'${kind}' is not a Kubernetes resource: their names start with a domain`,
        "use the name from your cluster's device plugin, such as nvidia.com/gpu",
      );
  }
  let gpus = 0;
  for (const request of spec.template.container.runtime.deviceRequests ?? []) gpus += gpuCountOf(request, addNote);
  if (gpus > 0) extendedResources[NVIDIA_GPU] = String(gpus + Number(extendedResources[NVIDIA_GPU] ?? 0));
  return extendedResources;
}

/** Returns the number of NVIDIA GPUs in a device request, or 0 for other devices. */
function gpuCountOf(
  { driver, count, ids, capabilities, options }: DeviceRequest,
  addNote: ServiceContext["addNote"],
): number {
  const isGpu = capabilities.some((group) => group.some((name) => name === "gpu" || name === "nvidia"));
  if (!isGpu || (driver !== undefined && driver !== "" && driver !== "nvidia")) {
    addNote(
      "gpus",
      `devices of ${driver ?? `capabilities ${capabilities.map((group) => group.join(" and ")).join(" or ")}`} have no Kubernetes resource that davit knows`,
      "add the resource of its device plugin to limits",
    );
    return 0;
  }
  const otherCapabilities = [...new Set(capabilities.flat())].filter((name) => name !== "gpu" && name !== "nvidia");
  if (otherCapabilities.length > 0)
    addNote(
      "gpus",
      `the capabilities ${otherCapabilities.join(", ")} are not requested`,
      "set NVIDIA_DRIVER_CAPABILITIES in environment",
    );
  if (Object.keys(options).length > 0)
    addNote("gpus", `the options ${formatValue(options)} are only for Docker`, "use the options of the device plugin");
  if (ids !== undefined && ids.length > 0) {
    addNote(
      "gpus",
      `Kubernetes cannot assign the devices ${ids.join(", ")}: it chooses any ${ids.length} of a node's GPUs`,
      "choose nodes by label",
    );
    return ids.length;
  }
  if (count !== undefined && count >= 0) return count;
  addNote("gpus", "Kubernetes cannot request 'all' GPUs: the export requests one GPU", "set a count");
  return 1;
}
