// Builds the messages that explain to users why an attempt (one run of a task's container) ended or could not start.

import { formatBytes } from "#core/base/format-bytes.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { isProgram } from "#core/model/services/program.ts";
import type { DownloadProgress } from "#ports/container-engine.ts";
import { advanceRun } from "./base/transitions.ts";
import type { DescribePortOwner, ObservedContainer, TaskRun } from "./base/types.ts";

const SIGNAL_NAMES: Readonly<Record<number, string>> = {
  1: "SIGHUP",
  2: "SIGINT",
  3: "SIGQUIT",
  6: "SIGABRT",
  9: "SIGKILL",
  10: "SIGUSR1",
  11: "SIGSEGV",
  12: "SIGUSR2",
  13: "SIGPIPE",
  15: "SIGTERM",
  28: "SIGWINCH",
};

/** The codes from 200 are those of systemd.exec(5). */
const PROGRAM_EXIT_HINTS: Readonly<Record<number, string>> = {
  127: "its command, a library, or the interpreter that its file names was not found among its files or in the folders of the node that it can see",
  200: "systemd uses this code if working_dir does not exist",
  226: "systemd uses this code if it cannot mount the program's files; see journalctl on the node",
};

/** The extra time that Docker may need, after the grace period, to kill a container and report its exit. */
const KILL_MARGIN_MS = 10_000;

/** Returns a message if the container was stopped outside davit. Callers must first rule out a stop by davit itself. */
export function externalStopReason(
  { signal, finishedAtMs, exitCode = 0 }: ObservedContainer,
  assignment: TaskAssignment,
): string | undefined {
  if (signal === undefined || finishedAtMs === undefined) return undefined;
  // A much earlier signal, for example one to reload the configuration, did not cause the exit.
  if (finishedAtMs - signal.atMs > assignment.container.stopGraceMs + KILL_MARGIN_MS) return undefined;
  const name = SIGNAL_NAMES[signal.number] ?? `signal ${signal.number}`;
  return `it was stopped outside davit, for example with docker stop (${name}, exit code ${exitCode})`;
}

/** Returns the reason why a container exited. */
export function exitReason(container: ObservedContainer, assignment: TaskAssignment): string {
  const code = container.exitCode ?? 0;
  if (container.oomKilled === true) {
    const limit = assignment.resources.limits.memoryBytes;
    return limit > 0
      ? `out of memory: the kernel killed it at its limit of ${formatBytes(limit)} (exit code ${code}); give it more with deploy.resources.limits.memory`
      : `the host ran out of memory, and the kernel killed this task (exit code ${code}); it has no limit, so set deploy.resources.limits.memory to protect the other services`;
  }
  const externalStop = externalStopReason(container, assignment);
  if (externalStop !== undefined) return externalStop;
  if (container.error !== undefined && container.error !== "") return `exit code ${code}: ${container.error}`;
  const programHint = isProgram(assignment.container) ? PROGRAM_EXIT_HINTS[code] : undefined;
  if (programHint !== undefined) return `exit code ${code}: ${programHint}`;
  if (code === 126) return "exit code 126: its command cannot be executed";
  if (code === 127) return "exit code 127: its command was not found in the image";
  const signal = SIGNAL_NAMES[code - 128];
  if (signal !== undefined) return `exit code ${code}: ended by ${signal}`;
  return `exit code ${code}`;
}

/**
 * Returns the reason why a task could not start, based on Docker's error. `portOwner` looks up which process uses a
 * port.
 */
export function startFailureReason(
  errorKind: string,
  message: string,
  assignment: TaskAssignment,
  nodeName: string,
  portOwner: DescribePortOwner,
): string {
  switch (errorKind) {
    case "port_taken": {
      const port = takenPort(message, assignment);
      if (message.includes("cannot assign requested address"))
        return `${nodeName} does not have the host address of ${port === undefined ? "a port" : `port ${port}`}: change host_ip, or place the service on the node that has it`;
      if (port === undefined) return `a host port is taken on ${nodeName}: ${message}`;
      const owner = portOwner(port);
      return `port ${port} is taken on ${nodeName}${owner === undefined ? "" : ` by ${owner}`}`;
    }
    default:
      return message;
  }
}

/** Returns the task's port ("8080/tcp") that Docker's error message refers to, if it can be determined. */
export function takenPort(message: string, assignment: TaskAssignment): string | undefined {
  for (const match of message.matchAll(/:(\d{1,5})\b/g)) {
    const port = assignment.hostPorts.find((candidate) => String(candidate.published) === match[1]);
    if (port !== undefined) return `${port.published}/${port.protocol}`;
  }
  const [firstPort, ...otherPorts] = assignment.hostPorts;
  return firstPort !== undefined && otherPorts.length === 0
    ? `${firstPort.published}/${firstPort.protocol}`
    : undefined;
}

/** Shows a slow download in a task's reason until its end. A later attempt keeps the reason why the previous one ended. */
export function beginPreparing(run: TaskRun, download: DownloadProgress | undefined, nowMs: number): TaskRun {
  const { showsDownload, ...rest } = run;
  if (run.status.attempt > 1 || download === undefined)
    return showsDownload ? advanceRun(rest, "preparing", nowMs, { reason: "" }) : advanceRun(run, "preparing", nowMs);
  const total = download.totalBytes === undefined ? "so far" : `of ${formatBytes(download.totalBytes)}`;
  const reason = `downloading the image: ${formatBytes(download.receivedBytes)} ${total}`;
  return advanceRun(showsDownload ? run : { ...run, showsDownload: true }, "preparing", nowMs, { reason });
}
