// Defines `davit exec` and `davit run`. As in Docker Compose, both forward standard input, and both give the container
// a terminal if davit itself runs in a terminal.

import { buildCommand } from "@stricli/core";
import type { ExecQuery } from "#client/exec.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { DavitError } from "#core/base/errors.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import type { CliContext } from "../../base/context.ts";
import { booleanFlag, repeatableFlag } from "../../base/flags.ts";
import { parseVariables } from "../../base/labels.ts";
import { variadicRefArgument } from "../../base/refs.ts";
import { backupOption, NO_BACKUP_FLAG, type NoBackupFlag } from "../../operations/deploy/update-backup.ts";
import { COMPOSE_FLAGS } from "../../operations/load/compose-files.ts";
import { requireOwnStack } from "../../operations/project/other-project.ts";
import {
  findService,
  PROJECT_ALIASES,
  PROJECT_FLAGS,
  type ProjectFlags,
  completeProjectServiceNames,
} from "../../operations/project/project.ts";
import { execThroughHandover } from "../../operations/standby/handover.ts";
import { attachUntilExit, EXEC_FLAGS, requireTerminal } from "./exec.ts";
import { findRunSource, type RunSourceFlags } from "./run-source.ts";
import { findRunningTasks, INDEX_FLAG } from "./tasks.ts";

type CommonFlags = ProjectFlags &
  YesFlag & {
    readonly interactive: boolean;
    readonly tty?: boolean;
    readonly noTty: boolean;
    readonly env?: readonly string[];
    readonly user?: string;
    readonly workdir?: string;
  };

const COMMON_FLAGS = {
  ...EXEC_FLAGS,
  interactive: {
    kind: "boolean",
    brief: "pass on standard input, which is the default; --interactive=false does not",
    default: true,
  },
  tty: {
    kind: "boolean",
    brief: "require a terminal; by default the container gets one if davit runs in a terminal",
    optional: true,
  },
  noTty: booleanFlag("do not allocate a terminal"),
  env: repeatableFlag("K=V", "set an environment variable; with only a name, the value comes from your shell"),
  ...PROJECT_FLAGS,
  yes: YES_FLAG,
} as const;
const ALIASES = { i: "interactive", t: "tty", T: "noTty", e: "env", u: "user", w: "workdir", y: "yes" } as const;

export const exec = buildCommand<CommonFlags & { readonly index?: number }, string[], CliContext>({
  docs: {
    brief: "run a command in a running container: davit exec web sh",
    fullDescription:
      "Runs a command in the first running task of a service. Everything after the service belongs to the command. The exit code is the command's.",
  },
  parameters: {
    aliases: { ...ALIASES, ...PROJECT_ALIASES },
    positional: {
      ...variadicRefArgument("SERVICE COMMAND", "service, then the command", completeProjectServiceNames),
      minimum: 2,
    },
    flags: { ...COMMON_FLAGS, index: INDEX_FLAG },
  },
  async func(flags, name = "", ...argv) {
    const query = toExecQuery(this, flags, name);
    const findTask = async (): Promise<TaskView> => {
      await requireOwnStack(this, flags, [name]);
      return (await findRunningTasks(this, await findService(this, flags, name), flags.index))[0];
    };
    const stream = await execThroughHandover(this, findTask, { ...query, argv });
    await attachUntilExit(this, stream, { ...flags, tty: query.tty });
  },
});

type RunFlags = NoBackupFlag &
  CommonFlags &
  RunSourceFlags & {
    readonly entrypoint?: string;
    readonly rm: boolean;
    readonly noDeps: boolean;
  };

export const run = buildCommand<RunFlags, string[], CliContext>({
  docs: {
    brief: "run a command in a new container of a service, such as a migration or a console",
    fullDescription:
      "Runs one container with the image, environment, secrets, volumes and networks of the service as the Compose file has it now. The deployed service is not changed. A full name such as shop_web runs the service as it is deployed. The container receives no incoming connections. It is removed when the command ends or davit is interrupted. Everything after the service belongs to the command. The exit code is the command's.",
  },
  parameters: {
    aliases: { ...ALIASES, p: "projectName" },
    positional: variadicRefArgument(
      "SERVICE COMMAND",
      "service, then the command (default: the service's)",
      completeProjectServiceNames,
    ),
    flags: {
      ...COMMON_FLAGS,
      entrypoint: {
        kind: "parsed",
        parse: String,
        optional: true,
        inferEmpty: true,
        brief: "replace the image's entrypoint",
        placeholder: "COMMAND",
      },
      deployed: booleanFlag("use the service as it is deployed, not the Compose file"),
      build: booleanFlag("build the service's image first, as deploy --build does"),
      noBackup: NO_BACKUP_FLAG,
      envFile: COMPOSE_FLAGS.envFile,
      profile: { ...COMPOSE_FLAGS.profile, hidden: true },
      rm: booleanFlag("no effect: the container is always removed"),
      noDeps: booleanFlag("no effect: other services are never started"),
    },
  },
  async func(flags, name = "", ...argv) {
    const query = { ...toExecQuery(this, flags, name), ...(await parseCommandAndEntrypoint(flags.entrypoint, argv)) };
    await requireOwnStack(this, flags, [name]);
    const consent = new Consent(this, flags);
    const { name: service, sendTemplate, ...source } = await findRunSource(this, flags, name, consent);
    const client = await this.client();
    const stream = await consent.send((options) =>
      client.runOneOff(service, { ...query, ...source }, `cannot run a container of ${service}`, {
        ...options,
        ...backupOption(this, flags),
        sendTemplate,
      }),
    );
    // Switch the terminal to raw mode only after the start, so that Ctrl-C still works while the image is pulled.
    stream.onOutput((streamName, bytes) => this.terminal.write(streamName, bytes));
    await Promise.race([stream.started, stream.exited]);
    await attachUntilExit(this, stream, { ...flags, tty: query.tty });
  },
});

async function parseCommandAndEntrypoint(entrypointText: string | undefined, argv: readonly string[]) {
  const command = argv.length === 0 ? {} : { argv };
  if (entrypointText === undefined) return command;
  const { splitWords } = await import("#compose/values/values.ts");
  const entrypoint = splitWords(entrypointText);
  if (entrypoint === undefined) throw new DavitError("invalid_input", "--entrypoint has a quote that is not closed");
  // For Docker, a single empty word removes the image's entrypoint.
  return { ...command, entrypoint: entrypoint.length === 0 ? [""] : entrypoint };
}

function toExecQuery(context: CliContext, flags: CommonFlags, name: string): Omit<ExecQuery, "argv"> {
  const { user, workdir, env = [] } = flags;
  if (flags.tty === true && flags.noTty) throw new DavitError("invalid_input", "-t and -T contradict each other");
  if (flags.tty === true) requireTerminal(context, name);
  const tty = flags.tty ?? (!flags.noTty && flags.interactive && context.terminal.isInteractive);
  const { columns: cols, rows } = context.terminal.size();
  const assignments = env.map((text) => (context.env[text] === undefined ? text : `${text}=${context.env[text]}`));
  const variables = Object.entries(parseVariables(assignments, [])).map(([key, value]) => [key, value ?? ""]);
  return {
    tty,
    ...(tty ? { cols, rows } : {}),
    ...(user === undefined ? {} : { user }),
    ...(workdir === undefined ? {} : { workingDir: workdir }),
    ...(variables.length === 0 ? {} : { env: Object.fromEntries(variables) as Record<string, string> }),
  };
}
