// Defines `davit service exec SERVICE|TASK COMMAND…`. It runs a command in a container and exits with that command's
// exit code. With `--tty` the command gets a terminal.

import { buildCommand } from "@stricli/core";
import type { ExecStream } from "#client/exec.ts";
import type { DavitClient } from "#client/types.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import type { CliContext } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { variadicRefArgument, completeServiceNames } from "../../base/refs.ts";
import { toFullName } from "../../operations/project/short-names.ts";
import { execThroughHandover } from "../../operations/standby/handover.ts";

type Flags = {
  readonly interactive: boolean;
  readonly tty: boolean;
  readonly user?: string;
  readonly workdir?: string;
};

export const EXEC_FLAGS = {
  interactive: booleanFlag("keep standard input open"),
  tty: booleanFlag("allocate a terminal"),
  user: stringFlag("USER", "user that runs the command"),
  workdir: stringFlag("DIR", "working directory"),
} as const;

export const serviceExec = buildCommand<Flags, string[], CliContext>({
  docs: {
    brief: "run a command in a container: davit service exec -it SERVICE sh",
    fullDescription:
      "Runs a command in the first running task of a service, or in the given task. Everything after the service belongs to the command. The exit code is the command's.",
  },
  parameters: {
    aliases: { i: "interactive", t: "tty", u: "user", w: "workdir" },
    positional: {
      ...variadicRefArgument("SERVICE|TASK COMMAND", "service or task, then the command", completeServiceNames),
      minimum: 2,
    },
    flags: EXEC_FLAGS,
  },
  func: exec,
});

async function exec(this: CliContext, flags: Flags, ref = "", ...argv: string[]): Promise<void> {
  const { tty, interactive, user, workdir } = flags;
  if (tty) requireTerminal(this, ref);
  const findTask = async (): Promise<TaskView> => {
    const fullRef = await toFullName(this, "change", ref);
    return await findRunningTask(await this.client(), fullRef);
  };
  const { columns: cols, rows } = this.terminal.size();
  const stream = await execThroughHandover(this, findTask, {
    argv,
    tty,
    ...(tty ? { cols, rows } : {}),
    ...(user === undefined ? {} : { user }),
    ...(workdir === undefined ? {} : { workingDir: workdir }),
  });
  await attachUntilExit(this, stream, { tty, interactive });
}

export function requireTerminal({ terminal }: CliContext, name: string): void {
  if (terminal.isInteractive) return;
  throw new DavitError(
    "invalid_input",
    `cannot run the command in ${name}: --tty needs a terminal on standard input and output`,
    {
      hint: "leave out -t",
    },
  );
}

/**
 * Connects this process's streams to those of the remote command, and sets this process's exit code to the command's.
 */
export async function attachUntilExit(
  context: CliContext,
  stream: ExecStream,
  mode: Pick<Flags, "tty" | "interactive">,
): Promise<void> {
  const detach = attachTerminal(context, stream, mode);
  try {
    context.process.exitCode = await stream.exited;
  } finally {
    detach();
    stream.close();
  }
}

/** Attaches the terminal to the command's streams. Returns a function that detaches it. */
function attachTerminal(
  { terminal, readStdinBytes }: CliContext,
  stream: ExecStream,
  { tty, interactive }: { readonly tty: boolean; readonly interactive: boolean },
): () => void {
  const cleanups: (() => void)[] = [];
  stream.onOutput((name, bytes) => terminal.write(name, bytes));
  if (tty) {
    cleanups.push(terminal.enableRawMode());
    cleanups.push(terminal.onResize(() => stream.resize(terminal.size().columns, terminal.size().rows)));
  }
  if (interactive && readStdinBytes !== undefined) {
    // If reading the input fails, close the connection, so that the command does not treat partial input as complete.
    stream.writeAll(readStdinBytes()).catch(() => stream.close());
  } else if (interactive) {
    cleanups.push(
      terminal.onInput(
        (bytes) => stream.write(bytes),
        () => stream.end(),
      ),
    );
  } else {
    stream.end();
  }
  return () => {
    for (const cleanup of cleanups.toReversed()) cleanup();
  };
}

/**
 * Returns the first running task of the service `ref`. If there is no such service, `ref` names a task. Skips tasks on
 * lost nodes (`unseenSince` is set). Throws `not_found` or `unavailable`.
 */
async function findRunningTask(client: DavitClient, ref: string): Promise<TaskView> {
  const tasks = await client("GET /v1/services/{ref}/tasks", { ref }).catch(async (error: unknown) => {
    if (!(error instanceof DavitError) || error.code !== "not_found") throw error;
    return [await client("GET /v1/tasks/{ref}", { ref }).catch(() => Promise.reject(error))];
  });
  const runningTask = tasks.find((task) => task.state === "running" && task.unseenSince === undefined);
  if (runningTask !== undefined) return runningTask;
  throw new DavitError("unavailable", `cannot run the command in ${ref}: none of its tasks is running`, {
    hint: `\`davit service ps ${ref}\` shows why`,
  });
}
