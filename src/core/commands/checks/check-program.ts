// Checks the specification of a program: a service that runs under systemd instead of in a container. Each setting of a
// container either works for a program or is refused here, so that none is ignored in silence. Pure.

import {
  isInside,
  isPlainPath,
  isProgram,
  isSandboxed,
  isVariableName,
  PROGRAM_ULIMITS,
} from "../../model/services/program.ts";
import { RUNTIME_KEYS } from "../../model/services/runtime-keys.ts";
import type {
  ContainerSpec,
  Mount,
  RuntimeOptions,
  ServiceSpec,
  StackSpec,
} from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

const SUPPORTED = undefined;
const READABLE_BY_ALL = 0o004;

/** For each field of a container: `SUPPORTED`, or else the Compose key to name in the error that refuses the field. */
const CONTAINER_KEYS: Readonly<Record<keyof ContainerSpec, string | undefined>> = {
  image: SUPPORTED,
  pullPolicy: SUPPORTED,
  entrypoint: SUPPORTED,
  command: SUPPORTED,
  env: SUPPORTED,
  secretEnv: SUPPORTED,
  labels: SUPPORTED,
  mounts: SUPPORTED,
  stopGraceMs: SUPPORTED,
  stopSignal: SUPPORTED,
  workingDir: SUPPORTED,
  user: SUPPORTED,
  logging: SUPPORTED,
  networkMode: SUPPORTED,
  postStart: SUPPORTED,
  preStop: SUPPORTED,
  runtime: SUPPORTED,
  groups: "group_add",
  hostname: "hostname",
  domainname: "domainname",
  init: "init",
  tty: "tty",
  openStdin: "stdin_open",
  readOnly: "read_only",
};

/** A program cannot have any other runtime option. */
const SUPPORTED_OPTIONS: readonly (keyof RuntimeOptions)[] = [
  "privileged",
  "sysctls",
  "ulimits",
  "extraHosts",
  "dns",
  "dnsSearch",
  "dnsOptions",
];

/**
 * Paths that a program may not mount over. systemd either mounts them itself, or may load libraries from them while it
 * still runs as root.
 */
const RESERVED_PATHS = [
  "/lib",
  "/lib64",
  "/usr/lib",
  "/usr/lib64",
  "/etc/ld.so.cache",
  "/etc/ld.so.preload",
  "/dev",
  "/proc",
  "/sys",
  "/tmp",
  "/var/tmp",
  "/run/credentials",
  "/run/host",
  "/run/systemd",
];

export function validateProgram({ name, template }: ServiceSpec): readonly ValidationError[] {
  const { container, onLeaseLost } = template;
  if (!isProgram(container)) return [];
  const problems = [
    ...settingProblems(container),
    ...userProblems(container),
    ...unreadableFileProblems(container),
    ...container.mounts.flatMap((mount) => mountProblem(mount, container.mounts) ?? []),
    ...variableNames(container)
      .filter((variable) => !isVariableName(variable))
      .map((variable) => `cannot have the variable '${variable}': systemd allows only letters, digits and _ in a name`),
  ];
  const [executable] = [...(container.entrypoint ?? []), ...(container.command ?? [])];
  if (executable === undefined) problems.push("needs a command, unless x-davit.program names a single file");
  if (executable?.startsWith("-") === true)
    problems.push(`cannot have a command that starts with '${executable}': write the file to run before its arguments`);
  if (container.pullPolicy === "never") problems.push("has no image to pull: remove pull_policy");
  if (container.workingDir !== undefined && !isPlainPath(container.workingDir))
    problems.push(pathProblem(container.workingDir));
  if (onLeaseLost === "stop")
    problems.push("cannot have on_lease_lost: stop, because the node's watchdog stops only containers: use an image");
  return problems.map((problem) => validationError(name, `a program ${problem}`));
}

/**
 * Refuses volume settings that need a container. davit uses Docker to pause a volume's containers while it syncs the
 * second copy, and to run the `before` and `after` commands of a backup. Docker can do neither for a program.
 */
export function validateProgramVolumes({ services, volumes }: StackSpec): readonly ValidationError[] {
  const programs = services.filter(({ template }) => isProgram(template.container));
  return volumes.flatMap(({ name, copy, backup }) => {
    const users = programs.filter(({ template }) =>
      template.container.mounts.some((mount) => mount.kind === "volume" && mount.volume === name),
    );
    const runsCommands = (backup?.before ?? backup?.after) !== undefined;
    const problems = users.flatMap((user) => [
      ...(copy === undefined
        ? []
        : [`x-davit.copies: davit cannot pause the program ${user.name} for a sync: use backups, or an image`]),
      ...(runsCommands && (backup?.service ?? user.name) === user.name
        ? [`x-davit.backup: 'before' and 'after' cannot run in the program ${user.name}: remove them, or use an image`]
        : []),
    ]);
    return problems.map((problem) => validationError(`volumes.${name}`, problem));
  });
}

function settingProblems(container: ContainerSpec): readonly string[] {
  const { sysctls = {}, ulimits = [] } = container.runtime;
  const keys = [
    ...refusedKeys(container, CONTAINER_KEYS),
    ...refusedKeys(container.runtime, RUNTIME_KEYS, SUPPORTED_OPTIONS),
    ...Object.keys(sysctls).flatMap((name) => (name.startsWith("net.") ? [] : `the sysctl ${name}`)),
    ...ulimits.flatMap(({ name }) => (PROGRAM_ULIMITS.has(name) ? [] : `the ulimit ${name}`)),
  ];
  return keys.map((key) => `cannot have ${key}, which is a setting of containers: remove it, or use an image`);
}

function refusedKeys(
  settings: object,
  keys: Readonly<Record<string, string | undefined>>,
  supported: readonly string[] = [],
): readonly string[] {
  return Object.entries(settings).flatMap(([field, value]) =>
    value === undefined || value === false || supported.includes(field) ? [] : (keys[field] ?? []),
  );
}

/**
 * Refuses a chosen user for a sandboxed program. A program has no PID namespace of its own, so it could signal and
 * inspect all of that user's processes on the node. Also checks the working directories of hooks.
 */
function userProblems(container: ContainerSpec): readonly string[] {
  const hooks = [...(container.postStart ?? []), ...(container.preStop ?? [])];
  const problems = hooks.flatMap(({ workingDir = "/" }) => (isPlainPath(workingDir) ? [] : pathProblem(workingDir)));
  const choosesUser =
    container.user !== undefined || hooks.some(({ user, privileged }) => user !== undefined || privileged === true);
  if (!choosesUser || !isSandboxed(container)) return problems;
  return [
    ...problems,
    "in its sandbox runs as a user that davit chooses, and so do its hooks: remove user, or leave the sandbox with privileged: true",
  ];
}

/** The user of a sandbox owns no secret or config. */
function unreadableFileProblems(container: ContainerSpec): readonly string[] {
  if (!isSandboxed(container)) return [];
  return container.mounts.flatMap((mount) =>
    (mount.kind === "secret" || mount.kind === "config") && (mount.mode & READABLE_BY_ALL) === 0
      ? `in its sandbox cannot read the ${mount.kind} at ${mount.target} with the mode 0${mount.mode.toString(8)}: remove mode, or write "0444"`
      : [],
  );
}

function variableNames({ env, secretEnv = [], postStart = [], preStop = [] }: ContainerSpec): readonly string[] {
  const hookVariables = [...postStart, ...preStop].flatMap((hook) => Object.keys(hook.env));
  return [...Object.keys(env), ...secretEnv.map(({ variable }) => variable), ...hookVariables];
}

/**
 * systemd creates mount points as root, and follows links. So no mount may lie inside another mount, because the
 * program could have put a symbolic link there.
 */
function mountProblem(mount: Mount, mounts: readonly Mount[]): string | undefined {
  const { target } = mount;
  if (mount.kind === "tmpfs") return `cannot have a tmpfs at ${target}: it can write to /tmp and /dev/shm`;
  if (mount.kind === "volume" && mount.subpath !== undefined) return `cannot mount a subpath at ${target}`;
  if (mount.kind === "bind" && mount.propagation !== undefined) return `cannot set the propagation of ${target}`;
  const oddPath = [target, ...(mount.kind === "bind" ? [mount.source] : [])].find((path) => !isPlainPath(path));
  if (oddPath !== undefined) return pathProblem(oddPath);
  const isReserved = (folder: string): boolean =>
    target === folder || isInside(target, folder) || isInside(folder, target);
  if (RESERVED_PATHS.some(isReserved))
    return `cannot have a mount at ${target}, because the node provides files there: choose another target`;
  const outer = mounts.find((other) => isInside(target, other.target));
  return outer && `cannot have a mount at ${target}, inside the one at ${outer.target}: choose another target`;
}

function pathProblem(path: string): string {
  return `cannot use the path '${path}': write an absolute path of letters, digits and _@+=,.- without '..'`;
}
