// Checks the information gathered from a host for problems that prevent the host from joining the cluster. Gives a hint
// for each problem. All problems are reported together, so that the user can fix them in one pass. Has no side effects.

import { describeIngressChoices } from "#core/model/nodes/ingress-label.ts";
import { SSH_USER } from "../base/paths.ts";
import { matchesPattern } from "../config/patterns.ts";
import { type NodeFile, parseNodeFile } from "../host-files/node-file.ts";
import { architectureOf } from "./architecture.ts";
import { checkNetwork } from "./check-network.ts";
import { minimumApiVersion, planEngine } from "./engine-plan.ts";
import { CLOCK_ERROR_MS, type HostFacts } from "./facts.ts";
import type { Finding, PreflightContext } from "./findings.ts";

type Check = (facts: HostFacts, context: PreflightContext) => readonly Finding[];

const MIB = 1024 * 1024;
/** Space for the agent's state and logs. Images are not included: Docker reports a full disk itself. */
const MIN_STATE_BYTES = 512 * MIB;
/** The free space in `/usr` for the agent binary. It needs 120 MiB, and twice that during an upgrade. */
const MIN_USR_BYTES = 300 * MIB;
/** The extra space in `/usr` if Docker must be installed. `docker.io`, `containerd` and `runc` need about 300 MiB. */
const DOCKER_USR_BYTES = 350 * MIB;
/** The minimum memory. Machines sold as "512 MB" report about 460 MiB. */
const MIN_MEMORY_BYTES = 440 * MIB;
/**
 * The maximum clock skew. A larger skew breaks the validation of registry certificates and log timestamps. Leases are
 * not affected.
 */
const MAX_SKEW_MS = 60_000;
const WARN_SKEW_MS = 2_000;
const RELOAD_HINT = "then reload the SSH server (`systemctl reload ssh`)";

/** Runs all checks. Findings that block the join come first, then warnings. */
export function checkPreflight(facts: HostFacts, context: PreflightContext): readonly Finding[] {
  const findings = CHECKS.flatMap((check) => check(facts, context));
  return [...findings.filter((finding) => finding.isBlocking), ...findings.filter((finding) => !finding.isBlocking)];
}

const CHECKS: readonly Check[] = [
  checkOperatingSystem,
  checkArchitecture,
  checkProcessor,
  checkSelinux,
  checkSystemd,
  checkKernelFeatures,
  checkCgroups,
  checkDisk,
  checkMemory,
  checkClock,
  checkNetwork,
  checkIngressPorts,
  checkMembership,
  checkEngine,
  checkPackageManager,
  checkSshLogin,
  checkSshForwarding,
];

function blocker(
  where: string,
  message: string,
  hint: string,
  extraFields: Pick<Finding, "kind" | "node"> = {},
): readonly Finding[] {
  return [{ where, isBlocking: true, ...extraFields, message, hint }];
}

function warning(where: string, message: string, hint: string): readonly Finding[] {
  return [{ where, isBlocking: false, message, hint }];
}

function checkOperatingSystem(facts: HostFacts): readonly Finding[] {
  const { id, version, name } = facts.os;
  const major = Number.parseInt(version, 10);
  const supported: Readonly<Record<string, boolean>> = {
    debian: major >= 12,
    ubuntu: Number.parseFloat(version) >= 22.04,
    fedora: major >= 40,
    rocky: major >= 9,
    almalinux: major >= 9,
  };
  if (supported[id] === true) return [];
  const supportedList = "davit supports Debian 12+, Ubuntu 22.04+, Fedora 40+, Rocky Linux 9+ and AlmaLinux 9+";
  const reason = supported[id] === false ? `${name} is too old` : `${name} is not supported`;
  return blocker("operating system", reason, supported[id] === false ? `upgrade it: ${supportedList}` : supportedList);
}

function checkArchitecture(facts: HostFacts): readonly Finding[] {
  if (architectureOf(facts.architecture) !== undefined) return [];
  return blocker("architecture", `${facts.architecture} is not supported`, "use a 64-bit host: x86_64 or aarch64");
}

/**
 * Checks for SSE4.2. Without it, the binary's JavaScript runtime crashes with SIGILL. QEMU's default CPU models lack
 * SSE4.2.
 */
function checkProcessor({ cpuFlags }: HostFacts): readonly Finding[] {
  if (cpuFlags.length === 0 || cpuFlags.includes("sse4_2")) return [];
  return blocker(
    "processor",
    "the processor has no SSE4.2, which davit needs",
    "in a virtual machine, change the CPU type from 'kvm64' or 'qemu64' to 'host' or 'x86-64-v2', then start the machine again",
  );
}

function checkIngressPorts({ webServers, davitInstallation }: HostFacts): readonly Finding[] {
  const uses = webServers
    .filter(({ program }) => program !== "haproxy" || davitInstallation.nodeFileText === "")
    .map(
      ({ port, program }) =>
        `${program === "docker-proxy" ? "a container (see `docker ps`)" : program} has port ${port}`,
    );
  if (uses.length === 0) return [];
  const message = `${[...new Set(uses)].join(" and ")}, so this host will serve no HTTP routes`;
  return warning("ingress", message, describeIngressChoices("NODE"));
}

function checkSelinux({ isSelinuxEnforcing }: HostFacts): readonly Finding[] {
  if (!isSelinuxEnforcing) return [];
  return warning(
    "selinux",
    "SELinux is enforcing, and davit has not been tested with it. davit's agent and HAProxy run unconfined",
    "if something fails, look for denials with `ausearch -m avc`",
  );
}

function checkSystemd(facts: HostFacts): readonly Finding[] {
  if (facts.hasSystemd) return [];
  return blocker(
    "systemd",
    `the host does not run systemd: process 1 is ${facts.initProcessName || "unknown"}`,
    "use a host that runs systemd. A normal container does not",
  );
}

const REQUIRED_KERNEL_FEATURES: Readonly<Record<string, string>> = {
  overlay: "images",
  bridge: "container networks",
  veth: "container networks",
  nf_tables: "service addresses and isolation",
  vxlan: "published ports",
  br_netfilter: "isolation on one host",
};

function checkKernelFeatures(facts: HostFacts): readonly Finding[] {
  // Rocky Linux and AlmaLinux 10 have br_netfilter in this package.
  const hint =
    facts.packageManager === "dnf"
      ? `install the kernel's other modules: \`dnf install kernel-modules-extra-${facts.kernel}\``
      : "use a kernel of the distribution, or load the module (modprobe) and add it to /etc/modules-load.d";
  const missing = Object.entries(REQUIRED_KERNEL_FEATURES).filter(([name]) => facts.features[name] === "no");
  return missing.flatMap(([name, purpose]) =>
    blocker("kernel", `the kernel ${facts.kernel} has no ${name}: required for ${purpose}`, hint),
  );
}

function checkCgroups(facts: HostFacts): readonly Finding[] {
  const missing = ["cpu", "memory", "pids"].filter((name) => !facts.cgroupControllers.includes(name));
  if (missing.length === 0) return [];
  const hint = missing.includes("memory")
    ? "add cgroup_enable=memory to the kernel's command line (on a Raspberry Pi: /boot/firmware/cmdline.txt) and reboot"
    : "use a kernel of the distribution";
  return blocker("cgroups", `the kernel has no cgroup controller for ${missing.join(", ")}`, hint);
}

function checkDisk(facts: HostFacts): readonly Finding[] {
  const usrBytes = MIN_USR_BYTES + (facts.docker.installed ? 0 : DOCKER_USR_BYTES);
  const requirements: readonly (readonly [string, number])[] = [
    ["/var/lib", MIN_STATE_BYTES],
    ["/usr", usrBytes],
    ["/etc", MIB],
    ["/run", MIB],
  ];
  return requirements.flatMap(([dir, requiredBytes]) => {
    const free = facts.diskFreeBytes[dir];
    if (free === undefined || Number.isNaN(free) || free >= requiredBytes) return [];
    return blocker(
      "disk",
      `${dir} has ${formatMib(free)} of free space, but needs ${formatMib(requiredBytes)}`,
      `free some space (\`df -h ${dir}\`)`,
    );
  });
}

function checkMemory(facts: HostFacts): readonly Finding[] {
  if (facts.memoryBytes === 0 || facts.memoryBytes >= MIN_MEMORY_BYTES) return [];
  return blocker(
    "memory",
    `the host has ${formatMib(facts.memoryBytes)} of memory, but needs ${formatMib(MIN_MEMORY_BYTES)}`,
    "add memory",
  );
}

function formatMib(bytes: number): string {
  return `${Math.floor(bytes / MIB)} MiB`;
}

function checkClock(facts: HostFacts, context: PreflightContext): readonly Finding[] {
  const skewMs = facts.wallMs - context.coordinatorTimeMs;
  // Subtract the margins of error of the measurement. The real skew is at least this large.
  const minSkewMs = Math.abs(skewMs) - context.clockUncertaintyMs - CLOCK_ERROR_MS;
  if (!(minSkewMs > WARN_SKEW_MS)) return [];
  const message = `its clock is ${(Math.abs(skewMs) / 1000).toFixed(0)} s ${skewMs > 0 ? "ahead of" : "behind"} the coordinator's`;
  const hint = "turn on time synchronisation on both machines (`timedatectl set-ntp true`)";
  return minSkewMs > MAX_SKEW_MS ? blocker("clock", message, hint) : warning("clock", message, hint);
}

function checkMembership(facts: HostFacts, context: PreflightContext): readonly Finding[] {
  const node = parseNodeFile(facts.davitInstallation.nodeFileText);
  if (node === undefined) return [];
  if (node.clusterId !== context.clusterId) return checkOtherCluster(facts, node);
  const name = context.nodeNamesById.get(node.nodeId);
  if (name === undefined || context.isEdgeNode === true) return [];
  return blocker(
    "membership",
    `the host is already node ${name} of this cluster`,
    facts.davitInstallation.isCoordinatorConnected
      ? `to reach it at this address from now on: \`davit node update ${name} --address ${context.sshAddress}\``
      : `if it is ${name} with a new address: \`davit node update ${name} --address ${context.sshAddress}\`. If it is a clone of ${name}, start ${name} and add the clone again`,
    { kind: "already_node", node: name },
  );
}

/**
 * A node of another cluster cannot join. The user can override this with `--take-over`, but only if no coordinator is
 * connected to the node.
 */
function checkOtherCluster({ davitInstallation }: HostFacts, { nodeName, clusterId }: NodeFile): readonly Finding[] {
  const message = `the host is node ${nodeName} of another davit cluster (${clusterId.slice(0, 8)})`;
  const hint = `first remove it from that cluster: \`davit node rm ${nodeName}\``;
  if (davitInstallation.isCoordinatorConnected)
    return blocker("membership", `${message}, whose coordinator is connected to it`, hint);
  const count =
    davitInstallation.containerCount === 1 ? "1 container" : `${davitInstallation.containerCount} containers`;
  return blocker(
    "membership",
    `${message}, and has ${count} of that cluster; no coordinator is connected to it now`,
    `${hint}. If only its coordinator is lost, bring it back with its services, secrets and the password of its volume backups: \`davit restore --from user@host\`. If that cluster no longer exists, join with --take-over: it removes these containers and keeps the volumes`,
    { kind: "abandoned_node" },
  );
}

function checkEngine(facts: HostFacts): readonly Finding[] {
  const { installed, version, apiVersion, isSnap } = facts.docker;
  if (isSnap)
    return blocker(
      "engine",
      "Docker is installed as a snap, which cannot mount davit's configs and secrets",
      "save the data that you need, run snap remove docker, then run the same command again: davit installs the distribution's Docker",
    );
  if (installed) {
    if (apiVersion === undefined || isAtLeast(apiVersion, minimumApiVersion)) return [];
    return blocker(
      "engine",
      `Docker ${version ?? ""} is too old: it has API ${apiVersion}, but davit needs ${minimumApiVersion}`,
      "upgrade Docker to 20.10 or later",
    );
  }
  const plan = planEngine(facts);
  return plan.kind === "impossible" ? blocker("engine", plan.message, plan.hint) : [];
}

function isAtLeast(version: string, minimum: string): boolean {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  const [minMajor = 0, minMinor = 0] = minimum.split(".").map(Number);
  return major > minMajor || (major === minMajor && minor >= minMinor);
}

function checkPackageManager(facts: HostFacts): readonly Finding[] {
  if (facts.docker.installed || facts.packageManager !== "apt") return [];
  const findings: Finding[] = [];
  if (facts.dpkgAudit !== "") {
    findings.push(
      ...warning(
        "packages",
        "an installation of packages was interrupted on the host",
        "nothing to do: davit finishes it first (dpkg --configure -a)",
      ),
    );
  }
  if (facts.dpkgLockHolder !== "") {
    const lockingProcess = facts.dpkgLockHolder.split("\n")[0] ?? "";
    findings.push(
      ...warning(
        "packages",
        `another process is installing packages: ${lockingProcess}`,
        "nothing to do: davit waits until it ends",
      ),
    );
  }
  return findings;
}

function checkSshLogin(facts: HostFacts): readonly Finding[] {
  const { sshd } = facts;
  if (facts.isRoot && Object.keys(sshd).length === 0)
    return warning(
      "sshd",
      "the SSH server's settings cannot be read, so davit assumes the defaults",
      "if the join fails, run `sshd -T` on the host to see why",
    );
  const findings: Finding[] = [];
  const valuesOf = (name: string): readonly string[] => (sshd[name] ?? []).filter((word) => word !== "none");
  if (valuesOf("allowusers").length > 0 && !valuesOf("allowusers").some((pattern) => matchesUser(pattern))) {
    findings.push(
      ...blocker(
        "sshd",
        `the SSH server allows only the users ${valuesOf("allowusers").join(", ")} (AllowUsers)`,
        `add ${SSH_USER} to AllowUsers in /etc/ssh/sshd_config, ${RELOAD_HINT}`,
      ),
    );
  }
  findings.push(...checkDeniedUsers(valuesOf("denyusers")));
  const groups = facts.userGroups.length > 0 ? facts.userGroups : [SSH_USER];
  const matchesGroup = (pattern: string): boolean => groups.some((group) => matchesPattern(pattern, group));
  if (valuesOf("allowgroups").length > 0 && !valuesOf("allowgroups").some(matchesGroup)) {
    findings.push(
      ...blocker(
        "sshd",
        `the SSH server allows only the groups ${valuesOf("allowgroups").join(", ")} (AllowGroups)`,
        `add the group ${SSH_USER} to AllowGroups in /etc/ssh/sshd_config, ${RELOAD_HINT}`,
      ),
    );
  }
  if (sshd["pubkeyauthentication"]?.[0] === "no") {
    findings.push(
      ...blocker(
        "sshd",
        "the SSH server does not accept keys (PubkeyAuthentication no)",
        `set PubkeyAuthentication yes for the user ${SSH_USER}, ${RELOAD_HINT}`,
      ),
    );
  }
  if (sshd["authorizedkeysfile"]?.[0] === "none") {
    findings.push(
      ...blocker(
        "sshd",
        "the SSH server ignores authorized keys (AuthorizedKeysFile none)",
        `set AuthorizedKeysFile .ssh/authorized_keys for the user ${SSH_USER}, ${RELOAD_HINT}`,
      ),
    );
  }
  return findings;
}

/** A pattern of the form user@host denies only logins from that host, so it may not apply to the coordinator. */
function checkDeniedUsers(patterns: readonly string[]): readonly Finding[] {
  const matching = patterns.filter((pattern) => matchesUser(pattern));
  if (matching.length === 0) return [];
  if (matching.some((pattern) => !pattern.includes("@") || pattern.endsWith("@*")))
    return blocker(
      "sshd",
      `the SSH server denies the user ${SSH_USER} (DenyUsers)`,
      `change DenyUsers in /etc/ssh/sshd_config so that it does not match ${SSH_USER}, ${RELOAD_HINT}`,
    );
  return warning(
    "sshd",
    `the SSH server denies the user ${SSH_USER} from some hosts (DenyUsers ${matching.join(" ")})`,
    `if this includes the coordinator, change DenyUsers in /etc/ssh/sshd_config, ${RELOAD_HINT}`,
  );
}

/** A user pattern can have the form user@host. The host part cannot be evaluated here and is ignored. */
function matchesUser(pattern: string): boolean {
  return matchesPattern(pattern.split("@")[0] ?? "", SSH_USER);
}

function checkSshForwarding(facts: HostFacts, { isEdgeNode = false }: PreflightContext): readonly Finding[] {
  const { sshd } = facts;
  const isAllDisabled = sshd["disableforwarding"]?.[0] === "yes";
  const areSocketsDisabled =
    isAllDisabled || ["no", "remote"].includes(sshd["allowstreamlocalforwarding"]?.[0] ?? "yes");
  const isTcpDisabled = isAllDisabled || ["no", "remote"].includes(sshd["allowtcpforwarding"]?.[0] ?? "yes");
  const findings: Finding[] = [];
  if (areSocketsDisabled) {
    findings.push(
      ...warning(
        "sshd",
        "the SSH server does not allow forwarding to sockets: only 8 log streams and commands can be open at once",
        "set AllowStreamLocalForwarding to yes (or local) to remove this limit",
      ),
    );
  }
  if (isTcpDisabled && !isEdgeNode) {
    findings.push(
      ...warning(
        "sshd",
        "the SSH server does not allow TCP forwarding: davit cannot use this node to check whether another one is really lost",
        "set AllowTcpForwarding to yes (or local)",
      ),
    );
  }
  return findings;
}
