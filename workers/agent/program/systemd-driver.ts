// Implements the TaskDriver interface for programs: tasks that systemd runs directly on the host. Each start of a
// program creates a transient systemd unit (units.ts) and a holder (holder.ts), which is a container that provides the
// program's address, volumes and log. supervisor.sh ties the two together, so stopping, killing and logs need only
// Docker.

import { existsSync } from "node:fs";
import { appendFile, chown, readFile, readlink, stat } from "node:fs/promises";
import { hostname } from "node:os";
import { isPlainPath, isSandboxed, isVariableName } from "#core/model/services/program.ts";
import type { ContainerSpec, ResourceSpec } from "#core/model/services/service-spec.ts";
import {
  type ContainerRequest,
  type EngineContainer,
  EngineError,
  type ExecRequest,
  type ExecSession,
  type HostPathsByTarget,
  type TaskDriver,
} from "#ports/container-engine.ts";
import { RESOLV_CONF } from "../engine/create-body.ts";
import { DockerEngine } from "../engine/docker-engine.ts";
import { findLibraries, giveEmptyVolumesToUser } from "../engine/function-engine.ts";
import { EngineHttp } from "../engine/http-client.ts";
import { unitNames } from "../host/program-names.ts";
import type { RunHostCommand } from "../os/run-command.ts";
import endScript from "./end.sh" with { type: "text" };
import { startSession } from "./exec-session.ts";
import { BASH, holderRequest, PIPE_NAMES } from "./holder.ts";
import { ProgramFolders, type ProgramTask } from "./program-folders.ts";
import { createSandboxRoot } from "./sandbox-root.ts";
import supervisorScript from "./supervisor.sh" with { type: "text" };
import {
  type Bind,
  ENV,
  execCommand,
  limitsCommand,
  programCommand,
  type ProgramUnit,
  renderEnvironment,
  supervisorCommand,
} from "./units.ts";
import { ensureStackUser } from "./users.ts";
import { writeWarning } from "./write-warning.ts";

/** The first version that knows all settings of the sandbox. */
const MIN_SYSTEMD_VERSION = 248;
/** `systemd-run --wait` needs D-Bus. */
const SYSTEM_BUS = "/run/dbus/system_bus_socket";
/** systemd answers slowly on a host that starts many tasks at once. */
const SYSTEMD_TIMEOUT_MS = 60_000;
/** The pauses between the checks of a start grow, so that many starts at once do not slow systemd down further. */
const FIRST_POLL_MS = 25;
const LAST_POLL_MS = 400;
/** systemd's exit code for a working directory that it cannot enter. It prints no message to the command's output. */
const EXIT_CHDIR = 200;

export type SystemdDriverContext = {
  readonly engineSocket: string;
  /** The directory for the programs' folders. */
  readonly directory: string;
  readonly run: RunHostCommand;
  /** Returns SHA-256 in hex. */
  readonly hash: (text: string) => string;
};

type HolderJson = {
  readonly State: { readonly Pid: number };
  readonly HostsPath: string;
  readonly ResolvConfPath: string;
  readonly Mounts: readonly { readonly Source: string; readonly Destination: string }[];
};

export class SystemdDriver implements TaskDriver {
  readonly #context: SystemdDriverContext;
  readonly #docker: DockerEngine;
  readonly #http: EngineHttp;
  readonly #folders: ProgramFolders;
  /** The names of the holders that are being created. */
  readonly #creating = new Set<string>();
  /** The starts in progress, by the holder's ID. They never reject. */
  readonly #starts = new Map<string, Promise<unknown>>();

  constructor(context: SystemdDriverContext) {
    this.#context = context;
    this.#docker = new DockerEngine(context.engineSocket);
    this.#http = new EngineHttp(context.engineSocket);
    this.#folders = new ProgramFolders(context.directory);
  }

  async createContainer(request: ContainerRequest, hostPaths: HostPathsByTarget): Promise<string> {
    const { name, task } = request;
    const { container, resources, isConfined, stack = task.serviceName } = task;
    const folder = this.#folders.path(name);
    this.#creating.add(name);
    try {
      await this.#checkHost();
      const uid = await this.#userOf(container, stack);
      await this.#folders.save(name, "task", { container, resources, hostPaths, uid, isConfined });
      for (const pipe of PIPE_NAMES)
        if (!this.#folders.has(name, pipe)) await this.#run(["mkfifo", "--mode=666", `${folder}/${pipe}`]);
      await giveEmptyVolumesToUser(this.#http, { ...container, user: String(uid) });
      const libraries = await findLibraries(this.#context.run, BASH);
      const holder = holderRequest(request, { folder, libraries, hostname: hostname() });
      const { [RESOLV_CONF]: resolvConf } = hostPaths;
      return await this.#docker.createContainer(holder, resolvConf === undefined ? {} : { [RESOLV_CONF]: resolvConf });
    } finally {
      this.#creating.delete(name);
    }
  }

  async #checkHost(): Promise<void> {
    const version = Number(/\d+/.exec(await this.#run(["systemctl", "--version"]))?.[0]);
    if (!(version >= MIN_SYSTEMD_VERSION))
      throw new EngineError(
        "invalid",
        `programs need systemd ${MIN_SYSTEMD_VERSION} or newer, but this node has ${version}: use an image, or another node`,
      );
    if (!existsSync(SYSTEM_BUS))
      throw new EngineError(
        "invalid",
        "programs need D-Bus, which does not run on this node: install the package dbus",
      );
  }

  /** Returns the ID of the user that the program runs as. */
  async #userOf(container: ContainerSpec, stack: string): Promise<number> {
    if (isSandboxed(container)) return await ensureStackUser(this.#context.run, this.#context.hash(stack));
    const [user = "root"] = container.user?.split(":") ?? [];
    const { exitCode, stdout } = await this.#context.run(["getent", "passwd", "--", user]);
    if (exitCode !== 0) throw new EngineError("invalid", `this node has no user ${user}: create it, or change user`);
    return Number(stdout.split(":")[2]);
  }

  startContainer(id: string): Promise<void> {
    return this.#trackStart(id, this.#start(id));
  }

  async #trackStart(id: string, start: Promise<void>): Promise<void> {
    this.#starts.set(id, Promise.allSettled([start]));
    await start.finally(() => this.#starts.delete(id));
  }

  async #start(id: string): Promise<void> {
    const name = await this.#nameOf(id);
    await this.#docker.startContainer(id);
    await this.#completeStart(id, name);
  }

  /** Starts the program beside its running holder. It also continues a start during which the agent was killed. */
  async #completeStart(id: string, name: string): Promise<void> {
    try {
      const task = await this.#loadTask(name);
      const prepared = await this.#folders.load(name, "prepared");
      const unit = prepared ?? (await this.#prepareUnit(id, name, task));
      if (prepared === undefined || !(await this.#hasSupervisorStarted(unit))) {
        await this.#run(limitsCommand(id, task.resources));
        await this.#run(supervisorCommand(unit));
      }
      const pid = await this.#waitForProcess(id, unit.holderPid);
      await this.#folders.save(name, "started", { unit, atMs: Date.now(), ...(pid !== undefined && { pid }) });
    } catch (error) {
      await this.#docker.killContainer(id);
      throw error;
    }
  }

  async #hasSupervisorStarted({ id, name }: ProgramUnit): Promise<boolean> {
    const { exitCode } = await this.#context.run(["systemctl", "is-active", unitNames(id).supervisor]);
    return exitCode === 0 || this.#folders.has(name, "ended");
  }

  async #prepareUnit(id: string, name: string, task: ProgramTask): Promise<ProgramUnit> {
    const { container, uid, isConfined } = task;
    const folder = this.#folders.path(name);
    const holder = (await this.#http.json(`/containers/${id}/json`, { description: `inspect ${name}` })) as HolderJson;
    const holderPid = holder.State.Pid;
    const ownBinds = bindsOf(task, holder);
    const targets = ownBinds.map(({ target }) => target);
    const hostBinds = isSandboxed(container) ? await createSandboxRoot(`${folder}/root`, targets) : [];
    const unit = { id, name, folder, container, uid, holderPid, isConfined, binds: [...hostBinds, ...ownBinds] };
    const files = {
      environment: renderEnvironment({ ...(isSandboxed(container) && { HOME: "/tmp" }), ...container.env }),
      command: programCommand(unit).join("\0"),
      "supervisor.sh": supervisorScript,
      "end.sh": endScript,
    };
    for (const [file, text] of Object.entries(files)) await this.#folders.write(name, file, text);
    // A program can open /dev/stdout only if its user owns the pipe.
    for (const descriptor of [1, 2]) await chown(`/proc/${holderPid}/fd/${descriptor}`, uid, 0);
    if (isSandboxed(container)) await logWriteWarnings(unit);
    await this.#folders.save(name, "prepared", unit);
    return unit;
  }

  /**
   * Waits until the program's command has been executed, and returns its process ID. If the program ends first, waits
   * until Docker reports the holder's exit and returns undefined. So a command that cannot be executed never counts as
   * running.
   */
  async #waitForProcess(id: string, holderPid: number): Promise<number | undefined> {
    const { program } = unitNames(id);
    const deadline = AbortSignal.timeout(SYSTEMD_TIMEOUT_MS);
    let pid: number | undefined;
    for (let pauseMs = FIRST_POLL_MS; !deadline.aborted; pauseMs = Math.min(pauseMs * 1.5, LAST_POLL_MS)) {
      if (existsSync(`/proc/${holderPid}/ns/net`)) {
        pid ??= await this.#mainPidOf(program);
        if (pid !== undefined && (await runsCommand(pid))) return pid;
      } else if ((await this.#docker.inspectContainer(id))?.state !== "running") return undefined;
      await Bun.sleep(pauseMs);
    }
    throw new EngineError("failed", `systemd did not start ${program} in time`);
  }

  async #mainPidOf(unit: string): Promise<number | undefined> {
    const state = await this.#run(["systemctl", "show", "--property=MainPID,SubState", unit]);
    return /^SubState=running$/m.test(state) ? Number(/^MainPID=(\d+)$/m.exec(state)?.[1]) : undefined;
  }

  /** Also repairs what a killed agent or supervisor has left: a holder without a program, or the reverse. */
  async inspectContainer(id: string): Promise<EngineContainer | undefined> {
    await this.#starts.get(id);
    const holder = await this.#docker.inspectContainer(id);
    if (holder === undefined || holder.state === "created") return holder;
    if (this.#starts.has(id)) return await this.inspectContainer(id);
    const { name, state } = holder;
    if (state === "exited" || state === "dead") {
      // With this file the supervisor says that no process is left. It is still removing the units.
      if (!this.#folders.has(name, "exited")) await this.#end(id, name);
      return { ...holder, oomKilled: this.#folders.has(name, "out-of-memory") };
    }
    const started = await this.#folders.load(name, "started");
    if (started === undefined) {
      // If this fails, it kills the holder, and the agent sees that exit.
      if (!this.#starts.has(id)) await Promise.allSettled([this.#trackStart(id, this.#completeStart(id, name))]);
      await this.#starts.get(id);
      return this.#folders.has(name, "started.json")
        ? await this.inspectContainer(id)
        : await this.#docker.inspectContainer(id);
    }
    // `docker restart` ends the program, and starts only the holder again. Its exit makes the agent start a new attempt.
    if (holder.pid !== undefined && holder.pid !== started.unit.holderPid) {
      await this.#docker.killContainer(id);
      return await this.#docker.inspectContainer(id);
    }
    return started.pid === undefined ? holder : { ...holder, pid: started.pid, startedAtMs: started.atMs };
  }

  async #end(id: string, name: string): Promise<void> {
    if (this.#folders.has(name, "ended")) return;
    const { program, slice } = unitNames(id);
    await this.#run(["bash", "-c", endScript, "end.sh", this.#folders.path(name), program, slice]);
  }

  async updateContainer(id: string, resources: ResourceSpec): Promise<void> {
    const name = await this.#nameOf(id);
    await this.#folders.save(name, "task", { ...(await this.#loadTask(name)), resources });
    if (this.#folders.has(name, "started.json") && !this.#folders.has(name, "ended"))
      await this.#run(limitsCommand(id, resources));
  }

  async removeContainer(id: string): Promise<void> {
    const holder = await this.#docker.inspectContainer(id);
    if (holder === undefined) return;
    await this.#docker.killContainer(id);
    await this.#end(id, holder.name);
    // The supervisor still waits if the holder died before it had opened the pipes. Usually the unit is gone.
    await this.#context.run(["systemctl", "stop", unitNames(id).supervisor]);
    await this.#docker.removeContainer(id);
    await this.#folders.remove(holder.name);
  }

  /** Lists the containers, and removes the folders of holders that no longer exist. */
  async listAndPrune(list: () => Promise<readonly EngineContainer[]>): Promise<readonly EngineContainer[]> {
    const names = (await this.#folders.list()).filter((name) => !this.#creating.has(name));
    const containers = await list();
    for (const name of names)
      if (!this.#creating.has(name) && !containers.some((container) => container.name === name))
        await this.#folders.remove(name);
    return containers;
  }

  async exec(id: string, request: ExecRequest, onOutput: Parameters<TaskDriver["exec"]>[2]): Promise<ExecSession> {
    const holder = await this.inspectContainer(id);
    const started = holder?.state === "running" ? await this.#folders.load(holder.name, "started") : undefined;
    if (started === undefined) throw new EngineError("conflict", "cannot run a command: the program is not running");
    const { unit } = started;
    const problem = execProblem(unit.container, request);
    if (problem !== undefined) throw new EngineError("invalid", `cannot run a command: ${problem}`);
    const unitName = `davit-exec-${crypto.randomUUID()}.service`;
    await this.#folders.write(unit.name, unitName, renderEnvironment(request.env ?? {}));
    let [hasOutput, hasExited] = [false, false];
    const session = startSession(execCommand(unit, unitName, request), request, (stream, bytes) => {
      hasOutput = true;
      return onOutput(stream, bytes);
    });
    const explain = (exitCode: number): number => {
      const message = `davit: cannot enter ${request.workingDir}: the folder does not exist for the program, or its user may not open it\n`;
      if (exitCode === EXIT_CHDIR && !hasOutput && request.workingDir !== undefined)
        onOutput("stderr", Buffer.from(message));
      return exitCode;
    };
    const exited = session.exited.then(explain).finally(() => {
      hasExited = true;
      // If this fails, the file is deleted later with the program's folder.
      this.#folders.remove(unit.name, unitName).catch(() => {});
    });
    const close = (): void => {
      if (!hasExited) void this.#context.run(["systemctl", "stop", unitName]);
      session.close();
    };
    return { ...session, exited, close };
  }

  async #nameOf(id: string): Promise<string> {
    const holder = await this.#docker.inspectContainer(id);
    if (holder === undefined) throw new EngineError("not_found", `container ${id.slice(0, 12)} does not exist`);
    return holder.name;
  }

  async #loadTask(name: string): Promise<ProgramTask> {
    const task = await this.#folders.load(name, "task");
    if (task === undefined) throw new EngineError("failed", `the settings of ${name} are gone from this host`);
    return task;
  }

  async #run(argv: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await this.#context.run(argv, { timeoutMs: SYSTEMD_TIMEOUT_MS });
    const reason = stderr.trim() || `exit code ${exitCode}`;
    if (exitCode !== 0) throw new EngineError("failed", `${argv[0]} failed for a program: ${reason}`);
    return stdout;
  }
}

/** The warnings go to the program's log, where its own "Permission denied" will follow. */
async function logWriteWarnings({ container, binds, uid, holderPid }: ProgramUnit): Promise<void> {
  for (const { source, target, readOnly } of binds) {
    const mount = container.mounts.find((candidate) => candidate.target === target);
    if (mount === undefined || readOnly) continue;
    const stats = await stat(source);
    const folder = { path: source, uid: stats.uid, gid: stats.gid, mode: stats.mode };
    const warning = stats.isDirectory() ? writeWarning(mount, folder, uid) : undefined;
    if (warning !== undefined) await appendFile(`/proc/${holderPid}/fd/2`, warning);
  }
}

/** Whether the process is alive and is no longer `env`, which scripts also use to find their interpreter. */
async function runsCommand(pid: number): Promise<boolean> {
  try {
    const commandLine = await readFile(`/proc/${pid}/cmdline`, "latin1");
    // This fails for a process that has exited.
    await readlink(`/proc/${pid}/exe`);
    return !commandLine.startsWith(`${ENV}\0`);
  } catch (error) {
    if (["ENOENT", "ESRCH"].includes((error as NodeJS.ErrnoException).code ?? "")) return false;
    throw error;
  }
}

/**
 * Returns the program's bind mounts. Their sources include the host paths that Docker has prepared for the holder: its
 * volumes, its hosts file and its resolv.conf.
 */
function bindsOf({ container: { mounts }, hostPaths }: ProgramTask, holder: HolderJson): readonly Bind[] {
  const sources = new Map(holder.Mounts.map(({ Source, Destination }) => [Destination, Source]));
  const own = mounts.map((mount, index) => ({
    source: sources.get(`/mounts/${index}`) ?? hostPaths[mount.target] ?? "",
    target: mount.target,
    readOnly: "readOnly" in mount ? mount.readOnly : true,
  }));
  const names = [
    { source: holder.HostsPath, target: "/etc/hosts", readOnly: true },
    { source: hostPaths[RESOLV_CONF] ?? holder.ResolvConfPath, target: RESOLV_CONF, readOnly: true },
  ];
  const binds = [...own, ...names.filter(({ target }) => !own.some((bind) => bind.target === target))];
  const invalidBind = binds.find(({ source }) => !isPlainPath(source));
  if (invalidBind === undefined) return binds;
  throw new EngineError(
    "invalid",
    `cannot mount ${invalidBind.target} for a program: its path on this node is '${invalidBind.source}'`,
  );
}

/** Returns why a command cannot run beside the program, if there is a reason. */
export function execProblem(container: ContainerSpec, request: ExecRequest): string | undefined {
  const { user, privileged, workingDir = "/", env = {} } = request;
  if (isSandboxed(container) && (user !== undefined || privileged === true))
    return "in a program's sandbox it runs as the program's user, without privileges";
  if (!isPlainPath(workingDir)) return `'${workingDir}' is not an absolute path of letters, digits and _@+=,.-`;
  const variable = Object.keys(env).find((name) => !isVariableName(name));
  return variable === undefined ? undefined : `systemd does not allow the variable name '${variable}'`;
}
