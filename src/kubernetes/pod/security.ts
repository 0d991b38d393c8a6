// Converts the user, capabilities, security options and sysctls of a service to the security contexts of its pod and
// container. Pure.

import type { ServiceContext } from "../base/context.ts";
import { type ManifestFields, nonEmpty, definedFields, type ManifestValue } from "../base/manifest.ts";

const MAX_ID = 2_147_483_647;
/** Sysctls that every node allows. Others must be enabled in the kubelet configuration. */
const SAFE_SYSCTLS = new Set([
  "kernel.shm_rmid_forced",
  "net.ipv4.ip_local_port_range",
  "net.ipv4.ip_local_reserved_ports",
  "net.ipv4.ip_unprivileged_port_start",
  "net.ipv4.ping_group_range",
  "net.ipv4.tcp_fin_timeout",
  "net.ipv4.tcp_keepalive_intvl",
  "net.ipv4.tcp_keepalive_probes",
  "net.ipv4.tcp_keepalive_time",
  "net.ipv4.tcp_rmem",
  "net.ipv4.tcp_syncookies",
  "net.ipv4.tcp_wmem",
]);
const NAMESPACED_SYSCTL =
  /^(kernel\.(shm|msg)[a-z_]*|kernel\.sem|fs\.mqueue\.[a-z_]+|net\.[A-Za-z0-9_./-]*[A-Za-z0-9_])$/;

export function containerSecurity(context: ServiceContext): ManifestValue {
  const { capAdd = [], capDrop = [], privileged } = context.spec.template.container.runtime;
  const { readOnly } = context.spec.template.container;
  const normalize = (name: string): string => name.toUpperCase().replace(/^CAP_/, "");
  const add = capAdd.map(normalize);
  return definedFields({
    ...securityOptionsOf(context, privileged === true || add.includes("SYS_ADMIN") || add.includes("ALL")),
    capabilities: definedFields({ add: nonEmpty(add), drop: nonEmpty(capDrop.map(normalize)) }),
    privileged,
    readOnlyRootFilesystem: readOnly,
    ...userOf(context),
  });
}

/**
 * Builds the pod's security context. A new persistent volume belongs to root, so a pod with volume claims gets
 * `fsGroup`, which gives a non-root user access.
 */
export function podSecurity(context: ServiceContext, hasVolumeClaims: boolean): ManifestValue {
  const { groups = [] } = context.spec.template.container;
  const nonNumericGroups = groups.filter((group) => parseId(group) === undefined);
  if (nonNumericGroups.length > 0)
    context.addNote(
      "group_add",
      `${nonNumericGroups.join(", ")}: Kubernetes accepts only numbers`,
      "write the numbers of the groups",
    );
  const { runAsUser, runAsGroup } = readUser(context);
  const group = runAsGroup ?? runAsUser;
  const needsFsGroup = hasVolumeClaims && group !== undefined && group > 0;
  return definedFields({
    // Docker applies a seccomp profile by default, but Kubernetes does not.
    seccompProfile: usesSeccomp(context) ? { type: "RuntimeDefault" } : undefined,
    ...(needsFsGroup ? { fsGroup: group, fsGroupChangePolicy: "OnRootMismatch" } : {}),
    supplementalGroups: nonEmpty(groups.flatMap((text) => parseId(text) ?? [])),
    sysctls: nonEmpty(sysctlsOf(context)),
  });
}

function usesSeccomp({ spec }: ServiceContext): boolean {
  const { privileged, securityOpt = [] } = spec.template.container.runtime;
  return privileged !== true && !securityOpt.some((option) => /^seccomp[=:]unconfined$/.test(option));
}

function userOf(context: ServiceContext): ManifestFields {
  const { user } = context.spec.template.container;
  const { runAsUser, runAsGroup, hasNonNumericIds } = readUser(context);
  if (hasNonNumericIds)
    context.addNote(
      "user",
      `'${user}': Kubernetes accepts only numbers`,
      "write numbers, such as 1000:1000, or set USER in the image",
    );
  return { runAsUser, runAsGroup };
}

function readUser({ spec }: ServiceContext): {
  readonly runAsUser?: number | undefined;
  readonly runAsGroup?: number | undefined;
  readonly hasNonNumericIds: boolean;
} {
  const { user } = spec.template.container;
  if (user === undefined || user === "") return { hasNonNumericIds: false };
  const [name = "", group] = user.split(":");
  const runAsUser = parseId(name);
  const runAsGroup = group === undefined || runAsUser === undefined ? undefined : parseId(group);
  return {
    runAsUser,
    runAsGroup,
    hasNonNumericIds: runAsUser === undefined || (group !== undefined && runAsGroup === undefined),
  };
}

function parseId(text: string): number | undefined {
  if (text === "root") return 0;
  return /^\d{1,10}$/.test(text) && Number(text) <= MAX_ID ? Number(text) : undefined;
}

/**
 * Converts `security_opt`. `hasAdminRights` means that the container is privileged or has `SYS_ADMIN`. Kubernetes does
 * not allow `no-new-privileges` for such a container.
 */
function securityOptionsOf({ spec, addNote }: ServiceContext, hasAdminRights: boolean): ManifestFields {
  const { securityOpt = [] } = spec.template.container.runtime;
  const fields: Record<string, ManifestValue> = {};
  const selinux: Record<string, string> = {};
  const noteOption = (option: string, reason: string, hint: string): void =>
    addNote("security_opt", `'${option}': ${reason}`, hint);
  for (const option of securityOpt) {
    const splitIndex = option.search(/[=:]/);
    const name = splitIndex === -1 ? option : option.slice(0, splitIndex);
    const value = splitIndex === -1 ? "" : option.slice(splitIndex + 1);
    const label = /^(user|role|type|level):(.+)$/.exec(value);
    if (name === "no-new-privileges" && value === "false") continue;
    if (name === "no-new-privileges" && !hasAdminRights) fields["allowPrivilegeEscalation"] = false;
    else if (name === "no-new-privileges")
      noteOption(option, "is not possible with these privileges in Kubernetes", "remove privileged or SYS_ADMIN");
    else if (name === "seccomp" && value === "unconfined") fields["seccompProfile"] = { type: "Unconfined" };
    else if (name === "seccomp")
      noteOption(
        option,
        "the profile must be a file of the node",
        "put it there and set a seccompProfile of type Localhost",
      );
    else if (name === "apparmor" && value !== "") fields["appArmorProfile"] = appArmorOf(value);
    else if (name === "label" && label !== null) selinux[label[1] ?? ""] = label[2] ?? "";
    else noteOption(option, "Kubernetes has no such option", "set it on the nodes");
  }
  return { ...fields, seLinuxOptions: definedFields(selinux) };
}

function appArmorOf(profile: string): ManifestValue {
  if (profile === "unconfined") return { type: "Unconfined" };
  return profile === "docker-default" ? { type: "RuntimeDefault" } : { type: "Localhost", localhostProfile: profile };
}

function sysctlsOf({ spec, addNote }: ServiceContext): readonly ManifestValue[] {
  const { container } = spec.template;
  const sysctls = Object.entries(container.runtime.sysctls ?? {}).sort(([a], [b]) => (a < b ? -1 : 1));
  return sysctls.flatMap(([name, value]): readonly ManifestValue[] => {
    const dotted = name.replaceAll("/", ".");
    const isSafe = SAFE_SYSCTLS.has(dotted);
    const usesHostNamespace =
      (dotted.startsWith("net.") && container.networkMode === "host") ||
      (!dotted.startsWith("net.") && container.runtime.ipcMode === "host");
    if ((!isSafe && !NAMESPACED_SYSCTL.test(dotted)) || usesHostNamespace) {
      addNote("sysctls", `${name} belongs to the node and cannot be set for a pod`, "set it on the nodes");
      return [];
    }
    if (!isSafe)
      addNote(
        "sysctls",
        `${name} is an unsafe sysctl in Kubernetes`,
        "allow it with allowedUnsafeSysctls in the configuration of the kubelets",
      );
    return [{ name: dotted, value }];
  });
}
