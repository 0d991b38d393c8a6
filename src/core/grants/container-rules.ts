// Defines which container settings a confined token may use. A setting is allowed if it affects only the container
// itself, or only restricts the container. Any other setting is refused, or needs a grant, which is a permission that
// an admin gives to the stack. Pure.

import { grantOf } from "../model/access/grants.ts";
import { registryOf } from "../model/access/registry-key.ts";
import { isServerlessFunction, stopTimeoutMs } from "../model/functions/function.ts";
import { addedCapabilities } from "../model/services/capabilities.ts";
import { isClusterImage, normalizeImageName, shortReference, splitDigest } from "../model/services/image.ts";
import { VOLUME_NAME } from "../model/services/mounts.ts";
import { isProgram } from "../model/services/program.ts";
import type {
  BlockIoLimits,
  ContainerSpec,
  Hook,
  Labels,
  Mount,
  RuntimeOptions,
} from "../model/services/service-spec.ts";
import { each, fields, kinds, type RequiredGrant, refused, requireGrant, type Rule } from "./field-rules.ts";
import type { NamedKind } from "./owners.ts";
import type { StackScope } from "./stack-scope.ts";

/** The limits that give a process neither locked memory nor precedence over the processes of other containers. */
const ORDINARY_ULIMITS = /^(nofile|nproc|core|stack|fsize|data|cpu|as|rss|locks)$/;
const ORDINARY_TMPFS_OPTION = /^(rw|ro|(no)?exec|nosuid|nodev|(no|rel)atime|(size|mode|uid|gid|nr_inodes)=[\w%]+)$/;
/** The drivers that write only to the container's own folder. The others make Docker itself open connections. */
const LOCAL_LOG_DRIVERS = /^(json-file|local|none)$/;
const DEFAULT_CPU_SHARES = 1_024;
const DEFAULT_BLOCK_IO_WEIGHT = 500;
/** An hour, and the default grace period that a function gets after its request timeout. */
const MAX_STOP_TIMEOUT_MS = 3_610_000;
/** Docker reads such a name as the ID of any image on the node. */
const IMAGE_ID = /^(sha256:.*|[0-9a-f]+)$/;
/**
 * An optional host, an optional account and a repository with its tag. Docker drops "docker.io/" when it looks for an
 * image on the node, so an account that looks like a host would name an image of that other registry.
 */
const HUB_NAME = /^([^/]+\.[^/]+\/)?((?!localhost\/)[a-z0-9_-]+\/)?[^/]+$/;

/** Returns the rule for an object's name. The stack must own the object, or have a grant for it. */
export function own(kind: NamedKind): Rule<string> {
  return (name, scope) => {
    if (scope.owns(kind, name)) return [];
    // In a grant, the `*` would be a pattern that covers the objects of other stacks.
    if (name.includes("*")) return refused(`uses the ${kind} ${name}, but a name cannot contain '*'`);
    if (kind === "volume" && !VOLUME_NAME.test(name))
      return [{ what: `uses the volume ${name}, which has an invalid name`, remedy: "give the volume another name" }];
    const required = requireGrant(`uses the ${kind} ${name}, which is not the stack's own`, kind, name);
    // The name of a service is often a mistyped service of the same file.
    return kind === "service"
      ? required.map((one) => ({ ...one, remedy: "name a service of this Compose file" }))
      : required;
  };
}

/** Agents recognise their containers and volumes by labels that start with `davit.`. */
export function labelRule(labels: Labels): readonly RequiredGrant[] {
  return Object.keys(labels).flatMap((name) =>
    name.startsWith("davit.") ? refused(`sets davit's label ${name}`) : [],
  );
}

function privileged(key: string): () => readonly RequiredGrant[] {
  return () => requireGrant(`sets ${key}`, "privileged");
}

function precedence(key: string, isUsed: boolean): readonly RequiredGrant[] {
  return isUsed ? requireGrant(`takes precedence over other stacks with ${key}`, "priority") : [];
}

function namespace(name: string): Rule<string> {
  return (mode) => {
    if (["", "private", "none", "shareable"].includes(mode)) return [];
    if (mode === "host") return requireGrant(`uses the ${name} namespace of its node`, "namespace", name);
    return requireGrant(`uses the ${name} namespace of '${mode}'`, "privileged");
  };
}

/** The agent writes these files as root, so a set-user-ID bit would make a program of the token's owner run as root. */
function fileMode(mode: number): readonly RequiredGrant[] {
  return mode > 0o777 ? requireGrant(`mounts a file with the mode 0${mode.toString(8)}`, "privileged") : [];
}

/** A task that takes longer to stop would hold up an admin's drain or removal, and other stacks' preemption. */
function stopTimeoutRule(timeoutMs: number): readonly RequiredGrant[] {
  const what = "may take more than an hour to stop, because of its stop_grace_period or request timeout";
  return timeoutMs > MAX_STOP_TIMEOUT_MS ? requireGrant(what, "priority") : [];
}

function imageRule(image: string, scope: StackScope): readonly RequiredGrant[] {
  if (isServerlessFunction({ image })) return [];
  // A program runs directly on the node. Even in its sandbox it can read the node's /etc and /opt. To leave the
  // sandbox, it also needs `privileged`.
  if (isProgram({ image })) return requireGrant("is a program, which can read files of its node", "program");
  if (IMAGE_ID.test(image))
    return [{ what: `names its image by the ID ${image}`, remedy: "write the image's name and tag" }];
  const stored = isClusterImage(image);
  const name = grantedNameOf(image);
  if (stored) return scope.images.owns(image) ? [] : [notPushed(image, scope)];
  // Another spelling of the host could still name a stored image on a node, or its copy of a registry's image.
  const registry = registryOf(image);
  if (registry.includes("davit.invalid")) return refused(`uses the image ${image}`);
  if (registry === "docker.io" && !HUB_NAME.test(splitDigest(image).name))
    return refused(`uses the image ${image}, which cannot be an image of Docker Hub`);
  if (registry === "docker.io" && scope.images.collidesWithAdminImage(image)) return [notPushed(image, scope)];
  const isOfficial = registry === "docker.io" && !name.includes("/");
  if (scope.images.hasLoginFor(registry) && !isOfficial)
    return requireGrant(`pulls ${name} with the cluster's login to ${registry}`, "image", name);
  // The node asks the registry from its own address and follows redirects, so a registry of the token's choice could
  // redirect the node to the node's loopback address or to any container.
  return registry === "docker.io"
    ? []
    : requireGrant(`pulls ${name} from another registry than Docker Hub`, "image", name);
}

function notPushed(image: string, scope: StackScope): RequiredGrant {
  const name = grantedNameOf(image);
  const grant = grantOf("image", name);
  const command = `\`davit image push --stack ${scope.stack} IMAGE\``;
  if (!scope.images.isOwnerUnknownAfterRestore(image))
    return {
      what: `uses the image ${name}, which was not pushed for it`,
      grant,
      remedy: `push your own image with ${command}`,
    };
  const what = `uses the image ${name}, which must be pushed again after a restore`;
  return { what, grant, remedy: `push the same image with ${command}`, isOnlyRemedy: true };
}

/** Returns the name that an `image=` grant has for this image. */
export function grantedNameOf(image: string): string {
  return normalizeImageName(splitDigest(shortReference(image)).name).replace(/:[^:/]*$/, "");
}

/** If the same folder is granted read-only or without the final slash, the remedy says how to write the mount. */
function bindRule(path: string, isReadOnly: boolean, { grants }: StackScope): readonly RequiredGrant[] {
  const plain = path.replace(/(?<=.)\/+$/, "");
  const granted = [plain, `${plain}:ro`].find((value) => grants.includes(grantOf("bind", value)));
  const remedy = `mount it as ${plain}:TARGET${granted === plain ? "" : ":ro"}, which is granted`;
  const grant = grantOf("bind", isReadOnly ? `${path}:ro` : path);
  return [{ what: `mounts ${path} of its node`, grant, ...(granted !== undefined && { remedy }) }];
}

const mountRule = kinds<Mount>({
  volume: {
    volume: own("volume"),
    target: "allowed",
    readOnly: "allowed",
    noCopy: "allowed",
    // Docker refuses such a path too, but confinement does not rely on that.
    subpath: (path) => (path.split("/").includes("..") ? refused(`mounts ${path}, which is outside its volume`) : []),
    perReplica: "allowed",
    edit: "allowed",
  },
  bind: {
    // A grant names one exact path. Below a granted folder, a container could create a link to anywhere and mount that.
    // A grant for a read-only mount ends in `:ro`, so a writable path must not.
    source: (path, scope, { readOnly }) =>
      path.endsWith(":ro")
        ? refused(`mounts ${path} of its node, but a path cannot end in :ro`)
        : bindRule(path, readOnly, scope),
    target: "allowed",
    readOnly: "allowed",
    createSource: "allowed",
    propagation: (mode) =>
      /^r?(private|slave)$/.test(mode) ? [] : requireGrant(`sets propagation ${mode}`, "privileged"),
  },
  // The contents of configs and folders must be sent with the stack, so an ID cannot select those of another stack.
  config: { config: "allowed", name: "allowed", target: "allowed", mode: fileMode, uid: "allowed", gid: "allowed" },
  // `image` needs no rule: for every token, a folder's image must have been pushed for the same stack.
  folder: { name: "allowed", target: "allowed", parts: "allowed", image: "allowed" },
  // The coordinator overwrites `value` with the value of the named secret.
  secret: {
    secret: own("secret"),
    value: "allowed",
    target: "allowed",
    mode: fileMode,
    uid: "allowed",
    gid: "allowed",
  },
  tmpfs: {
    target: "allowed",
    sizeBytes: "allowed",
    mode: "allowed",
    options: each((option) => (ORDINARY_TMPFS_OPTION.test(option) ? [] : privileged(`the tmpfs option ${option}`)())),
  },
});

const hookRule = fields<Hook>({
  argv: "allowed",
  user: "allowed",
  workingDir: "allowed",
  privileged: (isSet) => (isSet ? requireGrant("has a privileged hook", "privileged") : []),
  env: "allowed",
});

/** Docker looks the path up on the node, and its error tells whether a file exists there. */
function diskPathRule(path: string): readonly RequiredGrant[] {
  return /^\/dev\/[\w-]+$/.test(path) ? [] : requireGrant(`names ${path} in blkio_config`, "device", path);
}

const rateRule = each(fields<{ path: string; rate: number }>({ path: diskPathRule, rate: "allowed" }));
const blockIoWeight = (weight: number): readonly RequiredGrant[] =>
  precedence("blkio_config", weight > DEFAULT_BLOCK_IO_WEIGHT);

const runtimeRule = fields<RuntimeOptions>({
  capAdd: each((text) =>
    addedCapabilities([text]).flatMap((name) => requireGrant(`adds the capability ${name}`, "capability", name)),
  ),
  capDrop: "allowed",
  privileged: (isSet) => (isSet ? requireGrant("is privileged", "privileged") : []),
  securityOpt: each((option) =>
    /^no-new-privileges([:=]true)?$/.test(option)
      ? []
      : requireGrant(`sets security_opt ${option}`, "security-opt", option),
  ),
  sysctls: (values) => Object.keys(values).flatMap((name) => requireGrant(`sets the sysctl ${name}`, "sysctl", name)),
  ulimits: each(
    fields({
      name: (name) => (ORDINARY_ULIMITS.test(name) ? [] : requireGrant(`sets the ulimit ${name}`, "ulimit", name)),
      soft: "allowed",
      hard: "allowed",
    }),
  ),
  shmSizeBytes: "allowed",
  devices: each(
    fields({
      source: (path) => requireGrant(`uses the device ${path}`, "device", path),
      target: "allowed",
      permissions: "allowed",
    }),
  ),
  extraHosts: "allowed",
  // The node's resolver forwards queries from the node itself, so they can reach any container and the node's loopback.
  dns: each((address) => requireGrant(`uses the name server ${address}`, "dns", address)),
  dnsSearch: "allowed",
  dnsOptions: "allowed",
  pidMode: namespace("pid"),
  ipcMode: namespace("ipc"),
  utsMode: namespace("uts"),
  usernsMode: namespace("user"),
  cgroupNamespace: namespace("cgroup"),
  cgroupParent: privileged("cgroup_parent"),
  oomScoreAdj: (score) => precedence("oom_score_adj", score < 0),
  oomKillDisable: (isSet) => precedence("oom_kill_disable", isSet),
  // runc passes some annotations to systemd, as properties of a unit that root runs.
  annotations: (values) => (Object.keys(values).length === 0 ? [] : privileged("annotations")()),
  deviceCgroupRules: each(privileged("device_cgroup_rules")),
  deviceRequests: each(
    fields({
      capabilities: () => requireGrant("requests a GPU", "gpu"),
      driver: (name) => (["", "nvidia", "amd"].includes(name) ? [] : privileged(`the device driver ${name}`)()),
      count: "allowed",
      ids: "allowed",
      options: (values) => (Object.keys(values).length === 0 ? [] : privileged("options of a device driver")()),
    }),
  ),
  runtimeName: (name) => (name === "runc" ? [] : requireGrant(`uses the runtime ${name}`, "runtime", name)),
  storageOptions: (values) =>
    Object.keys(values).flatMap((name) => (name === "size" ? [] : privileged(`storage_opt.${name}`)())),
  blkio: fields<BlockIoLimits>({
    weight: blockIoWeight,
    weightDevices: each(fields({ path: diskPathRule, weight: blockIoWeight })),
    readBytes: rateRule,
    writeBytes: rateRule,
    readOperations: rateRule,
    writeOperations: rateRule,
  }),
  cpuShares: (shares) => precedence("cpu_shares", shares > DEFAULT_CPU_SHARES),
  cpuPeriodUs: "allowed",
  cpuQuotaUs: "allowed",
  cpuRealtimePeriodUs: (time) => precedence("cpu_rt_period", time > 0),
  cpuRealtimeRuntimeUs: (time) => precedence("cpu_rt_runtime", time > 0),
  cpuset: "allowed",
  memorySwapBytes: "allowed",
  memorySwappiness: "allowed",
});

export const containerRule = fields<ContainerSpec>({
  image: imageRule,
  pullPolicy: "allowed",
  entrypoint: "allowed",
  command: "allowed",
  env: "allowed",
  secretEnv: each(fields({ variable: "allowed", secret: own("secret"), value: "allowed" })),
  labels: labelRule,
  mounts: each(mountRule),
  stopGraceMs: (_value, _scope, container) => stopTimeoutRule(stopTimeoutMs(container)),
  stopSignal: "allowed",
  workingDir: "allowed",
  user: "allowed",
  groups: "allowed",
  hostname: reservedDnsNameRule,
  domainname: "allowed",
  init: "allowed",
  tty: "allowed",
  openStdin: "allowed",
  readOnly: "allowed",
  logging: fields({
    driver: (name) =>
      LOCAL_LOG_DRIVERS.test(name) ? [] : requireGrant(`uses the log driver ${name}`, "log-driver", name),
    options: "allowed",
  }),
  // The rule for `placement.with` checks the service whose network a sidecar uses.
  networkMode: (mode, scope) => (mode === "service" ? [] : namespace("network")(mode, scope)),
  postStart: each(hookRule),
  preStop: each(hookRule),
  runtime: runtimeRule,
});

/** On a common network, another stack's programs would get this service's address for their own machine. */
export function reservedDnsNameRule(name: string): readonly RequiredGrant[] {
  if (name.toLowerCase() !== "localhost") return [];
  return [{ what: `has the reserved DNS name ${name}`, remedy: "choose another name" }];
}
