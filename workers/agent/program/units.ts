// Builds the command lines and files with which systemd runs a program (a task that runs directly on the host). The
// program and the commands of `exec` are transient units with the same settings. They share one slice, which has the
// task's limits. Pure.

import { isSandboxed, PROGRAM_FOLDER } from "#core/model/services/program.ts";
import type { ContainerSpec, ResourceSpec } from "#core/model/services/service-spec.ts";
import type { ExecRequest } from "#ports/container-engine.ts";
import { unitNames } from "../host/program-names.ts";

/** A file or folder of the host, and the path at which the program sees it. */
export type Bind = { readonly source: string; readonly target: string; readonly readOnly: boolean };

/** The settings that all units of one start of a program share. */
export type ProgramUnit = {
  /** The ID of the holder: the container that provides the program's address, volumes and log. */
  readonly id: string;
  /** The holder's name. It appears in the descriptions of the units. */
  readonly name: string;
  readonly folder: string;
  readonly container: ContainerSpec;
  /** The ID of the program's user. */
  readonly uid: number;
  readonly holderPid: number;
  readonly binds: readonly Bind[];
  /** Set if the program's stack has a confined token. */
  readonly isConfined?: true | undefined;
};

/** Each unit starts as this program, which then replaces itself with the command. */
export const ENV = "/usr/bin/env";

const SANDBOX = [
  "ProtectSystem=strict",
  "PrivateTmp=yes",
  "NoNewPrivileges=yes",
  "RestrictSUIDSGID=yes",
  "MountAPIVFS=yes",
  "CapabilityBoundingSet=",
  "PrivateDevices=yes",
  "PrivateIPC=yes",
  "TemporaryFileSystem=/dev/shm:mode=1777",
  "ProtectProc=invisible",
  "ProtectKernelTunables=yes",
  "ProtectKernelLogs=yes",
  "RestrictNamespaces=yes",
  "RestrictRealtime=yes",
  "RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK",
  "SystemCallArchitectures=native",
  "SystemCallFilter=@system-service",
  "SystemCallErrorNumber=EPERM",
];

/** The cgroup hierarchies with a program's limits: that of cgroup v2, then those of v1. */
const CGROUP_HIERARCHIES = ["", "/memory", "/cpu", "/cpu,cpuacct", "/pids"].map((name) => `/sys/fs/cgroup${name}`);
/** These list the node's interfaces, and so the traffic of each container. With "+" a path is in the sandbox. */
const HOST_INTERFACES = "InaccessiblePaths=-+/sys/class/net -+/sys/devices/virtual/net";

/** Through these sockets glibc would ask the host's resolver, which does not know the task's networks. */
const HOST_RESOLVERS = "InaccessiblePaths=-/run/systemd/resolve/io.systemd.Resolve -/run/nscd";

/** Returns the command that sets or changes the limits. A limit of 0 means none. */
export function limitsCommand(id: string, { limits, reservations }: ResourceSpec): readonly string[] {
  const orNone = (limit: number): string => (limit > 0 ? String(limit) : "infinity");
  return [
    "systemctl",
    "set-property",
    "--runtime",
    unitNames(id).slice,
    "CPUAccounting=yes",
    "MemoryAccounting=yes",
    `CPUQuota=${limits.cpus > 0 ? `${Math.max(1, Math.round(limits.cpus * 100))}%` : ""}`,
    `MemoryMax=${orNone(limits.memoryBytes)}`,
    `MemorySwapMax=${orNone(limits.memoryBytes)}`,
    `MemoryLow=${reservations.memoryBytes}`,
    `TasksMax=${orNone(limits.pids)}`,
  ];
}

/**
 * Returns the command that starts supervisor.sh, which runs the program. Both write to the holder's stdout and stderr,
 * so the program's output appears in the holder's log.
 */
export function supervisorCommand({ id, name, folder, container, holderPid }: ProgramUnit): readonly string[] {
  const { program, supervisor, slice } = unitNames(id);
  return [
    ...systemdRun(supervisor, `davit: supervisor of ${name}`, [
      "CollectMode=inactive-or-failed",
      // At a shutdown these stop after the supervisor, and so after the program.
      "After=docker.service dbus.service",
      // This also keeps the program's unit loaded after its end, until the supervisor has read the exit code.
      `Before=${program}`,
      `StandardOutput=append:/proc/${holderPid}/fd/1`,
      `StandardError=append:/proc/${holderPid}/fd/2`,
    ]),
    "--",
    "bash",
    `${folder}/supervisor.sh`,
    folder,
    program,
    slice,
    stopSignalOf(container),
  ];
}

/** Returns the command that runs the program and waits for its end. */
export function programCommand(unit: ProgramUnit): readonly string[] {
  const { entrypoint = [], command = [], stopGraceMs } = unit.container;
  return [
    ...systemdRun(unitNames(unit.id).program, `davit: ${unit.name}`, [
      ...sharedSettings(unit, {}),
      // At a shutdown the program runs until the agent has moved the tasks away.
      "Before=davit-agent.service",
      `KillSignal=${stopSignalOf(unit.container)}`,
      `TimeoutStopSec=${Math.max(1, stopGraceMs)}ms`,
      "KillMode=mixed",
    ]),
    "--pipe",
    "--wait",
    "--",
    ...literalCommand([...entrypoint, ...command]),
  ];
}

/** `name` names both the new unit and the file in the program's folder that has the request's variables. */
export function execCommand(unit: ProgramUnit, name: string, request: ExecRequest): readonly string[] {
  // systemd reports an end by SIGTERM as a success. A shell in between turns it into an exit code.
  const shell = request.tty ? [] : ["/bin/sh", "-c", '/usr/bin/env -- "$@"; exit', "davit"];
  return [
    ...systemdRun(name, `davit: command in ${unit.name}`, [
      ...sharedSettings(unit, request),
      `EnvironmentFile=${unit.folder}/${name}`,
      `JoinsNamespaceOf=${unitNames(unit.id).program}`,
      "CollectMode=inactive-or-failed",
      "KillSignal=SIGKILL",
      // Each health check would otherwise add lines to the journal.
      "LogLevelMax=warning",
    ]),
    request.tty ? "--pty" : "--pipe",
    "--wait",
    "--",
    ...literalCommand([...shell, ...request.argv]),
  ];
}

function systemdRun(unit: string, description: string, settings: readonly string[]): readonly string[] {
  return [
    "systemd-run",
    "--quiet",
    "--service-type=exec",
    `--unit=${unit}`,
    `--description=${description}`,
    ...settings.map((setting) => `--property=${setting}`),
  ];
}

function sharedSettings(unit: ProgramUnit, request: Pick<ExecRequest, "user" | "workingDir">): readonly string[] {
  const { id, folder, container, uid, holderPid, binds } = unit;
  const hasFiles = container.mounts.some(({ target }) => target === PROGRAM_FOLDER);
  const [user = "root", group] = (request.user ?? container.user)?.split(":") ?? [];
  const limit = (value: number): string => (value < 0 ? "infinity" : String(value));
  return [
    `Slice=${unitNames(id).slice}`,
    // The slice accounts for all its units. With cgroup v1, the slice counts OOM kills only if its units have no memory
    // accounting of their own.
    "MemoryAccounting=no",
    "TasksMax=infinity",
    "OOMPolicy=continue",
    "IgnoreSIGPIPE=no",
    `EnvironmentFile=${folder}/environment`,
    `WorkingDirectory=${request.workingDir ?? container.workingDir ?? (hasFiles ? PROGRAM_FOLDER : "/")}`,
    ...(container.networkMode === "host" ? [] : [`NetworkNamespacePath=/proc/${holderPid}/ns/net`]),
    ...(isSandboxed(container)
      ? [...SANDBOX, ...sysfsSettings(unit), `User=${uid}`, `RootDirectory=${folder}/root`]
      : [`User=${user}`, ...(group === undefined ? [] : [`Group=${group}`]), HOST_RESOLVERS]),
    // systemd's soft limit of 1,024 is too low for a server. The hard limit is its default. A later setting wins.
    "LimitNOFILE=65536:524288",
    ...(container.runtime.ulimits ?? []).map(
      ({ name, soft, hard }) => `Limit${name.toUpperCase()}=${limit(soft)}:${limit(hard)}`,
    ),
    ...binds.map(({ source, target, readOnly }) => `Bind${readOnly ? "ReadOnly" : ""}Paths=${source}:${target}`),
  ];
}

/** Hides the usage of other tasks from a confined stack. Its own cgroups stay, because runtimes read their limits there. */
function sysfsSettings({ id, container, isConfined }: ProgramUnit): readonly string[] {
  if (isConfined !== true) return ["ProtectControlGroups=yes"];
  // Together with ProtectControlGroups, systemd would leave out the empty file system at the same path.
  return [
    "TemporaryFileSystem=/sys/fs/cgroup:ro",
    ...CGROUP_HIERARCHIES.map((path) => `BindReadOnlyPaths=-${path}/system.slice/${unitNames(id).slice}`),
    ...(container.networkMode === "host" ? [] : [HOST_INTERFACES]),
  ];
}

function stopSignalOf({ stopSignal = "SIGTERM" }: ContainerSpec): string {
  return stopSignal.toUpperCase();
}

/**
 * Runs the command through `env`, so that it is looked up in the program's own files and PATH. Each `$` is doubled,
 * because systemd would otherwise expand it.
 */
function literalCommand(argv: readonly string[]): readonly string[] {
  return [ENV, "--", ...argv.map((word) => word.split("$").join("$$"))];
}

/** Variables go into a file that only root can read, because every user of the host can read a unit's settings. */
export function renderEnvironment(env: Readonly<Record<string, string>>): string {
  return Object.entries(env)
    .map(([name, value]) => `${name}="${value.replace(/["\\`$]/g, "\\$&")}"\n`)
    .join("");
}
