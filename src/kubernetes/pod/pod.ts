// Builds the pod template of a service: its single container and the pod-level settings. Pure.

import { isClusterImage } from "#core/model/services/image.ts";
import type { PullPolicy } from "#core/model/services/service-spec.ts";
import { annotationsOf, type ServiceContext } from "../base/context.ts";
import {
  type ExportedPort,
  escapeDollars,
  type ManifestFields,
  toSeconds,
  nonEmpty,
  definedFields,
  type ManifestValue,
} from "../base/manifest.ts";
import { isDnsLabel, isSubdomain } from "../base/names.ts";
import { lifecycleOf } from "./hooks.ts";
import type { PodMounts } from "./mounts.ts";
import { placementOf } from "./placement.ts";
import { priorityClassName } from "./priorities.ts";
import { probesOf } from "./probes.ts";
import { resourcesOf } from "./resources.ts";
import { addRuntimeNotes } from "./runtime.ts";
import { containerSecurity, podSecurity } from "./security.ts";

const PULL_POLICIES: Readonly<Record<PullPolicy, string>> = {
  missing: "IfNotPresent",
  always: "Always",
  never: "Never",
};
const MAX_NAMESERVERS = 3;
const MAX_SEARCH_DOMAINS = 32;

export type PodInput = {
  readonly env: readonly ManifestValue[];
  readonly mounts: PodMounts;
  readonly containerPorts: readonly ExportedPort[];
  readonly restartPolicy: "Always" | "OnFailure" | "Never";
  /** The pods of a StatefulSet get numbered names, which are also their hostnames. */
  readonly isStateful: boolean;
};

export function podTemplateOf(context: ServiceContext, input: PodInput): ManifestFields {
  const { spec, labels, addNote } = context;
  const { container } = spec.template;
  addRuntimeNotes(context);
  if (isClusterImage(container.image))
    addNote(
      "image",
      "Kubernetes cannot pull an image that only davit stores",
      "push it to a registry, and name it in image:",
    );
  const annotations = annotationsOf({ ...container.labels, ...container.runtime.annotations }, "labels", addNote);
  const { nodeSelector, affinity, topologySpreadConstraints } = placementOf(context, input.mounts.colocationGroups);
  return {
    metadata: { labels, annotations },
    spec: {
      ...linuxNamespaceFieldsOf(context),
      ...dnsFieldsOf(context, input.isStateful),
      automountServiceAccountToken: false,
      enableServiceLinks: false,
      restartPolicy: input.restartPolicy === "Always" ? undefined : input.restartPolicy,
      runtimeClassName: runtimeClassOf(context),
      priorityClassName: priorityClassName(context),
      imagePullSecrets: nonEmpty(context.options.imagePullSecrets.map((name) => ({ name }))),
      securityContext: podSecurity(context, input.mounts.hasClaims),
      terminationGracePeriodSeconds: toSeconds(container.stopGraceMs),
      nodeSelector,
      affinity,
      topologySpreadConstraints,
      containers: [containerOf(context, input)],
      volumes: nonEmpty(input.mounts.volumes),
    },
  };
}

function containerOf(context: ServiceContext, { env, mounts, containerPorts }: PodInput): ManifestValue {
  const { container } = context.spec.template;
  return {
    name: context.name,
    image: container.image,
    imagePullPolicy: PULL_POLICIES[container.pullPolicy],
    command: commandLineOf(context, "entrypoint", container.entrypoint),
    args: commandLineOf(context, "command", container.command),
    workingDir: container.workingDir,
    env: nonEmpty(env),
    ports: nonEmpty(portsOf(context, containerPorts)),
    resources: resourcesOf(context),
    ...probesOf(context),
    lifecycle: lifecycleOf(context),
    securityContext: containerSecurity(context),
    stdin: container.openStdin,
    tty: container.tty,
    volumeMounts: nonEmpty(mounts.volumeMounts),
  };
}

/**
 * Converts an entrypoint or command. An empty list gets a warning note, because Kubernetes treats it as unset and uses
 * the image's value.
 */
function commandLineOf({ addNote }: ServiceContext, key: string, args: readonly string[] | undefined): ManifestValue {
  if (args?.length === 0)
    addNote(key, `an empty ${key} is not possible: Kubernetes uses that of the image`, "write the full command");
  return nonEmpty((args ?? []).map(escapeDollars));
}

/**
 * Sets `hostPort` only for ports with `mode: host`. A service with host networking gets no `hostPort`, because all its
 * ports are already ports of the node.
 */
function portsOf({ spec, addNote }: ServiceContext, containerPorts: readonly ExportedPort[]): readonly ManifestValue[] {
  const usesHostNetwork = spec.template.container.networkMode === "host";
  return containerPorts.map(({ port, protocol }) => {
    const containerPort = { containerPort: port, protocol: protocol.toUpperCase() };
    const [hostPort, ...otherHostPorts] = spec.template.ports.filter(
      (other) => other.mode === "host" && other.target === port && other.protocol === protocol,
    );
    if (hostPort === undefined || usesHostNetwork) return containerPort;
    const { from, to } = hostPort.published;
    if (otherHostPorts.length > 0 || from !== to)
      addNote(
        "ports",
        `${port} can use only one port of the node: ${from}`,
        "publish each container port on exactly one port of the node",
      );
    return { ...containerPort, hostPort: from, hostIP: hostPort.hostIp };
  });
}

function linuxNamespaceFieldsOf({ spec, addNote }: ServiceContext): ManifestFields {
  const { networkMode, init, runtime } = spec.template.container;
  const hostNetwork = networkMode === "host" ? true : undefined;
  const hostPID = runtime.pidMode === "host" ? true : undefined;
  if (networkMode === "none")
    addNote("network_mode", "every pod has a network", "deny its traffic with a NetworkPolicy");
  if (networkMode === "service")
    addNote(
      "network_mode",
      `it is a pod of its own, and does not share the network of ${spec.template.placement.with}`,
      "move its container into that service's pod",
    );
  // With a shared process namespace, the pod's first process reaps zombies, like an init process.
  const shareProcessNamespace = init === true && hostPID !== true ? true : undefined;
  return {
    hostNetwork,
    hostPID,
    hostIPC: runtime.ipcMode === "host" ? true : undefined,
    hostUsers: runtime.usernsMode === "host" ? true : undefined,
    shareProcessNamespace,
  };
}

function dnsFieldsOf({ spec, addNote, name }: ServiceContext, isStateful: boolean): ManifestFields {
  const { hostname, networkMode, runtime } = spec.template.container;
  const { dns = [], dnsSearch = [], dnsOptions = [] } = runtime;
  const isValidName = hostname !== undefined && !isStateful && isDnsLabel(hostname);
  if (hostname !== undefined && isStateful)
    addNote(
      "hostname",
      `'${hostname}': the pod of a StatefulSet is called ${name}-0`,
      "pass the name in an environment variable",
    );
  else if (hostname !== undefined && !isValidName)
    addNote(
      "hostname",
      `'${hostname}' is not a valid name of a pod`,
      "use letters, digits and '-', starting with a letter",
    );
  if (dns.length > 0)
    addNote(
      "dns",
      "these servers are used only after the cluster's own DNS server",
      "forward their zones in the configuration of CoreDNS",
    );
  if (dns.length > MAX_NAMESERVERS || dnsSearch.length > MAX_SEARCH_DOMAINS)
    addNote(
      "dns",
      `Kubernetes accepts at most ${MAX_NAMESERVERS} servers and ${MAX_SEARCH_DOMAINS} search domains`,
      "list fewer",
    );
  const searches = dnsSearch.filter((domain) => isSubdomain(domain));
  if (searches.length < dnsSearch.length)
    addNote("dns_search", "has a value that is not a valid domain in Kubernetes", "write domains in lower case");
  return {
    hostname: isValidName ? hostname : undefined,
    dnsPolicy: networkMode === "host" ? "ClusterFirstWithHostNet" : undefined,
    dnsConfig: definedFields({
      nameservers: nonEmpty(dns.slice(0, MAX_NAMESERVERS)),
      searches: nonEmpty(searches.slice(0, MAX_SEARCH_DOMAINS)),
      options: nonEmpty(dnsOptions.map(dnsOption)),
    }),
    hostAliases: nonEmpty(hostAliasesOf(runtime.extraHosts ?? [], addNote)),
  };
}

function dnsOption(option: string): ManifestValue {
  const splitIndex = option.indexOf(":");
  return splitIndex === -1
    ? { name: option }
    : { name: option.slice(0, splitIndex), value: option.slice(splitIndex + 1) };
}

/** Groups "name:address" entries by address. */
function hostAliasesOf(hosts: readonly string[], note: ServiceContext["addNote"]): readonly ManifestValue[] {
  const byAddress = new Map<string, string[]>();
  for (const host of hosts) {
    const splitIndex = host.indexOf(":");
    const [name, ip] = [host.slice(0, splitIndex).toLowerCase(), host.slice(splitIndex + 1)];
    if (!isSubdomain(name))
      note("extra_hosts", `'${name}' is not a valid host name in Kubernetes`, "use only letters, digits, - and dots");
    else if (ip === "host-gateway")
      note(
        "extra_hosts",
        `the address of '${host}' is not known until the pod is on a node`,
        "use the downward API: status.hostIP",
      );
    else byAddress.set(ip, [...(byAddress.get(ip) ?? []), name]);
  }
  return [...byAddress].map(([ip, hostnames]) => ({ ip, hostnames }));
}

function runtimeClassOf({ spec, addNote }: ServiceContext): string | undefined {
  const { runtimeName } = spec.template.container.runtime;
  // runc is the default runtime, so it needs no RuntimeClass.
  if (runtimeName === undefined || runtimeName === "runc") return undefined;
  const isValidName = isSubdomain(runtimeName);
  addNote(
    "runtime",
    isValidName
      ? `a RuntimeClass named ${runtimeName} must exist`
      : `'${runtimeName}' is not a valid name of a RuntimeClass`,
    "create a RuntimeClass with the runtime of the nodes as its handler",
  );
  return isValidName ? runtimeName : undefined;
}
