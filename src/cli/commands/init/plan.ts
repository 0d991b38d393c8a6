// Decides what `davit init` still has to do on the hosts, and finds all that stands in its way. Pure.

import type { RebuildView } from "#contract/cluster/backups.ts";
import type { StandbyView } from "#contract/cluster/standby.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { ErrorDetail } from "#core/base/errors.ts";
import { nodeNameOfHost } from "#core/commands/nodes/add-node.ts";
import { DEFAULT_MESH_PORT, DEFAULT_POOL, type SshAddress } from "#core/model/records.ts";
import { formatAddress, type SshTarget } from "#ssh/base/target.ts";
import { parseNodeFile } from "#ssh/host-files/node-file.ts";
import { type Architecture, architectureOf } from "#ssh/preflight/architecture.ts";
import { checkPreflight } from "#ssh/preflight/check-preflight.ts";
import type { HostFacts } from "#ssh/preflight/facts.ts";
import type { Finding } from "#ssh/preflight/findings.ts";
import type { MeshSettings } from "#ssh/preflight/network-plan.ts";
import { sudoHint } from "../../connection/remote-socket.ts";
import { STORED_OPTIONS, type UpFlags } from "../../operations/install/unit.ts";
import type { NewHostKey } from "../../operations/nodes/host-keys.ts";
import { hasAddress } from "../../operations/nodes/replace.ts";

/** `file` is the known_hosts file that gets the key. */
export type KeyToSave = NewHostKey & { readonly file: string };

export type FoundCluster = {
  readonly clusterId: string;
  readonly version: string;
  readonly addressPool: string;
  readonly nodes: readonly Pick<NodeView, "id" | "name" | "address" | "presence" | "edge">[];
  readonly roles: Pick<StandbyView, "primary" | "standby" | "lostStandby">;
  /** True if it has neither nodes nor services. */
  readonly isEmpty?: boolean;
  readonly rebuild?: RebuildView | undefined;
};

export type Host = {
  /** The host as the user wrote it. */
  readonly target: string;
  readonly login: SshTarget;
  /** Whether the login's host is a private address, or a name for one. */
  readonly hasPrivateLogin: boolean;
  readonly hasJumpHost: boolean;
  readonly hostKey: string;
  /** The address of a coordinator on this host. */
  readonly url: string;
  readonly facts: HostFacts;
  /** The host's clock, compared with this machine's. */
  readonly clock: { readonly aheadMs: number; readonly uncertaintyMs: number };
  /** The unknown keys of the host and of its jump hosts. */
  readonly newKeys: readonly KeyToSave[];
  /** Set only if sudo needs it. */
  readonly sudoPassword: string | undefined;
  /** The coordinator's options on this host. */
  readonly options: UpFlags;
  /** True if the host has a coordinator's data. `cluster` is that coordinator's answer, if it gives one. */
  readonly hasCoordinator: boolean;
  readonly cluster: FoundCluster | undefined;
};

export type InitRequest = {
  readonly options: UpFlags;
  /** The hosts as the user wrote them, including those that could not be inspected. */
  readonly targets: readonly string[];
  readonly noStandby: boolean;
  /** The version of this davit, and the architectures for which it has a binary. */
  readonly version: string;
  readonly architectures: readonly Architecture[];
};

export type Plan<Listed extends Host = Host> = {
  readonly hosts: readonly Listed[];
  /** Undefined if there is none yet. The coordinator is then installed on `primary`. */
  readonly cluster: FoundCluster | undefined;
  /** The host that gets the requests. It is the standby's if the user has not listed the primary's. */
  readonly primary: Listed;
  readonly joining: readonly Listed[];
  readonly newStandby: Listed | undefined;
  /** By target: where the cluster reaches a new host if not by the user's way, and the new address of a node. */
  readonly addresses: ReadonlyMap<string, SshAddress>;
};

/** A standby takes over by itself only with a third node as witness. */
const MIN_HOSTS_FOR_STANDBY = 3;

/** Returns undefined if there is no host. */
export function planInit<Listed extends Host>(
  hosts: readonly Listed[],
  request: InitRequest,
): Plan<Listed> | undefined {
  const answering = hosts.filter((host) => host.cluster !== undefined);
  const primary =
    answering.find((host) => nodeNameOf(host, host.cluster) === host.cluster?.roles.primary) ??
    answering[0] ??
    hosts[0];
  if (primary === undefined) return undefined;
  const { cluster } = primary;
  const hadStandby = (cluster?.roles.standby ?? cluster?.roles.lostStandby) !== undefined;
  const addsStandby = request.targets.length >= MIN_HOSTS_FOR_STANDBY && !request.noStandby && !hadStandby;
  const standbyTarget = addsStandby ? request.targets.find((target) => target !== primary.target) : undefined;
  return {
    hosts,
    cluster,
    primary,
    joining: hosts.filter((host) => nodeOf(host, cluster) === undefined),
    newStandby: hosts.find(({ target }) => target === standbyTarget),
    addresses: new Map(),
  };
}

export function nodeOf({ facts }: Host, cluster: FoundCluster | undefined): FoundCluster["nodes"][number] | undefined {
  const nodeId = parseNodeFile(facts.davitInstallation.nodeFileText)?.nodeId;
  return cluster?.nodes.find(({ id }) => id === nodeId);
}

/** Returns the name that the host has as a node, or will get. */
export function nodeNameOf(host: Host, cluster: FoundCluster | undefined): string {
  return nodeOf(host, cluster)?.name ?? nodeNameOfHost(host.facts.hostName);
}

export function findProblems(plan: Plan, request: InitRequest): readonly ErrorDetail[] {
  return plan.hosts.flatMap((host) => {
    const conflicts = checkCoordinator(host, plan, request);
    const checks = [
      checkSudo,
      checkOptions,
      checkName,
      ...(plan.joining.includes(host) ? [checkBinary, checkSystem] : []),
    ];
    const problems = conflicts.length > 0 ? conflicts : checks.flatMap((check) => check(host, plan, request));
    return problems.map((found) => ({ ...found, where: host.target }));
  });
}

function problem(message: string, hint: string): readonly ErrorDetail[] {
  return [{ message, hint }];
}

function checkCoordinator(host: Host, plan: Plan, { version }: InitRequest): readonly ErrorDetail[] {
  const { cluster, url, target } = host;
  if (cluster === undefined)
    return host.hasCoordinator && plan.joining.includes(host)
      ? problem(
          "it has a coordinator that does not answer",
          `run \`sudo systemctl start davit\` there. If it runs, see \`davit --host ${url} standby ls\``,
        )
      : [];
  if (cluster.clusterId !== plan.cluster?.clusterId)
    return problem(
      `it has the coordinator of another cluster than ${plan.primary.target}`,
      `leave it out. To use that cluster too: \`davit init --name other ${target}\``,
    );
  if (cluster.version === version) return [];
  return problem(
    `its cluster runs davit ${cluster.version}, but this is ${version}`,
    Bun.semver.order(cluster.version, version) < 0
      ? `upgrade it first: \`davit --host ${url} upgrade\``
      : `install davit ${cluster.version} on this machine`,
  );
}

function checkSudo(host: Host, { primary, newStandby }: Plan): readonly ErrorDetail[] {
  if (host.sudoPassword === undefined || (host !== primary && host !== newStandby)) return [];
  return problem(
    "sudo needs a password, so later commands could not reach a coordinator on this host",
    `list this host third or later, ${sudoHint(host.login.user)}`,
  );
}

function checkOptions(host: Host, { hosts, primary, cluster }: Plan, request: InitRequest): readonly ErrorDetail[] {
  if (host !== primary || cluster === undefined) return [];
  // A standby has only some of the options with which the first coordinator was installed.
  const known: readonly UpFlags[] = [
    { "--address-pool": cluster.addressPool },
    ...hosts.filter(({ hasCoordinator }) => hasCoordinator).map(({ options }) => options),
  ];
  return Object.entries(request.options)
    .filter(([flag, value]) => !known.some((options) => options[flag] === value))
    .flatMap(([flag, value]) =>
      problem(
        `its coordinator was installed without ${flag} ${value}`,
        STORED_OPTIONS.includes(flag)
          ? "leave out this option: it cannot be changed later"
          : `leave out this option, or first run on that host: \`sudo davit install ${flag} ${value}\``,
      ),
    );
}

function checkName(host: Host, { hosts, cluster, primary, joining, addresses }: Plan): readonly ErrorDetail[] {
  const name = nodeNameOf(host, cluster);
  const rename = "give it another name there: sudo hostnamectl set-hostname NAME";
  const first = hosts.find((other) => nodeNameOf(other, cluster) === name);
  if (first !== host) return problem(`it is named ${name}, like ${first?.target}`, `list each host once, or ${rename}`);
  const old = cluster?.nodes.find(
    (node) => node.name === name || hasAddress(node, addresses.get(host.target) ?? host.login),
  );
  if (old === undefined || !joining.includes(host)) return [];
  return problem(
    `the cluster has another host with this name or address: node ${old.name} (${old.address})`,
    `if this host replaces it: \`davit --host ${primary.url} node add --name ${old.name} ${host.target}\``,
  );
}

function checkBinary({ facts }: Host, _plan: Plan, { architectures }: InitRequest): readonly ErrorDetail[] {
  const architecture = architectureOf(facts.architecture);
  if (architecture === undefined || architectures.includes(architecture)) return [];
  return problem(
    `this machine has no davit for ${facts.architecture} hosts`,
    `put davit-linux-${architecture} of the same version next to this program, as install.sh does`,
  );
}

export function meshOf({ primary }: Plan, request: InitRequest): MeshSettings {
  const options = { ...primary.options, ...request.options };
  return {
    port: Number(options["--mesh-port"] ?? DEFAULT_MESH_PORT),
    encryption: options["--encryption"] === "off" ? "off" : "wireguard",
  };
}

/** Makes the checks of a join. */
function findingsOf({ target, facts, login, clock }: Host, plan: Plan, request: InitRequest): readonly Finding[] {
  const { cluster, primary, addresses } = plan;
  const options = { ...primary.options, ...request.options };
  const address = addresses.get(target) ?? login;
  return checkPreflight(facts, {
    clusterId: cluster?.clusterId ?? "",
    nodeNamesById: new Map(),
    addressPool: cluster?.addressPool ?? options["--address-pool"] ?? DEFAULT_POOL,
    mesh: meshOf(plan, request),
    published: new Map(),
    host: address.host,
    sshAddress: formatAddress(address),
    coordinatorTimeMs: facts.wallMs - clock.aheadMs + primary.clock.aheadMs,
    clockUncertaintyMs: clock.uncertaintyMs + primary.clock.uncertaintyMs,
  });
}

/** Returns the warnings that may change the user's answer. The join prints the others. */
export function findWarnings(plan: Plan, request: InitRequest): readonly string[] {
  return plan.joining.flatMap((host) =>
    findingsOf(host, plan, request)
      .filter(({ where }) => where === "ingress")
      .map(
        ({ message, hint }) =>
          `warning: ${host.target}: ${message}\nhint: ${hint.replaceAll("NODE", nodeNameOf(host, plan.cluster))}`,
      ),
  );
}

function checkSystem(host: Host, plan: Plan, request: InitRequest): readonly ErrorDetail[] {
  return findingsOf(host, plan, request)
    .filter(({ isBlocking }) => isBlocking)
    .map(({ where, message, hint }) => ({
      message,
      hint: where === "membership" ? `to use that cluster, list its coordinator's host too. Otherwise ${hint}` : hint,
    }));
}

/** Returns each new key once: hosts may share a jump host. */
export function newKeysOf({ hosts }: Plan): readonly KeyToSave[] {
  const keys = hosts.flatMap(({ newKeys }) => newKeys);
  return [...new Map(keys.map((key) => [`${key.file} ${key.knownHostsLine}`, key])).values()];
}
