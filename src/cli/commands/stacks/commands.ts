// Defines the `davit stack` commands.

import { buildCommand } from "@stricli/core";
import { expectedTaskCount } from "#client/task-counts.ts";
import { DavitError } from "#core/base/errors.ts";
import { Consent, YES_FLAG, type YesFlag } from "../../base/consent.ts";
import {
  type CliContext,
  type Commands,
  JSON_FLAG,
  printTargetCluster,
  printInfo,
  printResult,
  printJson,
} from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";
import { booleanFlag, repeatableFlag, stringFlag } from "../../base/flags.ts";
import { isDetached } from "../../base/poll.ts";
import { completeStackNames, optionalRefArgument, singleRefArgument, variadicRefArgument } from "../../base/refs.ts";
import { renderPlan } from "../../operations/deploy/render-plan.ts";
import { returnToGoodDeployment } from "../../operations/deploy/roll-back-stack.ts";
import { COMPOSE_FLAGS, type ComposeFlags, loadCompose, readCompose } from "../../operations/load/compose-files.ts";
import { requireOwnStack } from "../../operations/project/other-project.ts";
import { PROJECT_ALIASES, PROJECT_FLAGS, type ProjectFlags, requireProject } from "../../operations/project/project.ts";
import { waitForDeletions } from "../../operations/volumes/pending-deletions.ts";
import { WAIT_FLAGS, type WaitFlags, waitUnlessDetached } from "../../operations/wait/wait.ts";
import { renderTable, tableWidth } from "../../render/table.ts";
import { printTasks } from "../../render/tasks.ts";
import { stackRestore, stackSnapshots } from "./restore.ts";

/** davit stack ls */
const stackLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the stacks" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const stacks = await client("GET /v1/stacks");
    if (json) return printJson(this, stacks);
    if (stacks.length === 0)
      return printResult(this, "there are no stacks yet; create one with `davit deploy -f compose.yaml`");
    const hasPreviews = stacks.some(({ expiresAt }) => expiresAt !== undefined);
    const rows = stacks.map(
      ({ name, services, healthy, desired, state, completed, stopped, asleep, expiresAt = "" }) => [
        name,
        String(services),
        { pipe: `${healthy}/${desired}`, terminal: `${healthy}/${expectedTaskCount({ desired, completed })}` },
        [
          asleep && state === "healthy" ? "asleep" : state,
          ...(completed ? [`(${completed} completed)`] : []),
          ...(stopped ? [`(${stopped} stopped)`] : []),
        ].join(" "),
        ...(hasPreviews ? [expiresAt] : []),
      ],
    );
    printResult(
      this,
      renderTable(
        ["NAME", "SERVICES", "HEALTHY", "STATE", ...(hasPreviews ? ["EXPIRES"] : [])],
        rows,
        tableWidth(this),
      ),
    );
  },
});

/** davit stack ps STACK: lists the stack's tasks. */
const stackPs = buildCommand<{ readonly all: boolean; readonly json: boolean }, [string], CliContext>({
  docs: { brief: "list a stack's tasks" },
  parameters: {
    positional: singleRefArgument("STACK", "name of the stack", completeStackNames),
    flags: { all: booleanFlag("include stopped tasks"), json: JSON_FLAG },
  },
  async func({ all, json }, stack) {
    const client = await this.client();
    await client("GET /v1/stacks/{name}", { name: stack });
    const tasks = await client("GET /v1/tasks", { stack, all });
    if (json) printJson(this, tasks);
    else await printTasks(this, tasks);
  },
});

export type StackRmFlags = Omit<WaitFlags, "waitMonitor"> & { readonly volumes: boolean; readonly yes: boolean };

export const STACK_RM_FLAGS = {
  detach: WAIT_FLAGS.detach,
  timeout: WAIT_FLAGS.timeout,
  volumes: booleanFlag("also remove the volumes, and delete their data on all nodes"),
  yes: YES_FLAG,
} as const;

/**
 * davit stack rm STACK…: stops and removes the stack's services, and waits until they are removed. Volumes are kept
 * unless --volumes is given.
 */
const stackRm = buildCommand<StackRmFlags, string[], CliContext>({
  docs: {
    brief: "remove stacks; their volumes stay, unless you use --volumes",
    fullDescription:
      "Removes stacks with their services and networks. Their volumes stay, unless you use --volumes. In a terminal davit asks first if you use --volumes, or if the cluster was chosen through a context (see davit context).",
  },
  parameters: {
    aliases: { y: "yes" },
    positional: variadicRefArgument("STACK", "names of stacks", completeStackNames),
    flags: STACK_RM_FLAGS,
  },
  async func(flags, ...stacks) {
    const consent = new Consent(this, flags);
    // The cluster is chosen first, so that the question names it.
    if (this.cluster.current.name !== undefined || flags.volumes)
      await consent.confirm(
        `Remove ${stacks.join(", ")}${flags.volumes ? " and delete the data of the volumes" : ""}?`,
      );
    for (const [index, stack] of stacks.entries()) {
      if (isDetached(this)) return printInfo(this, `not removed: ${stacks.slice(index).join(", ")}`);
      await removeStack(this, stack, { ...flags, consent });
    }
  },
});

/**
 * Removes a stack, prints the plan, and waits until the services are gone. With `--volumes`, also waits until the data
 * of the volumes is deleted.
 */
export async function removeStack(
  context: CliContext,
  stack: string,
  flags: StackRmFlags & { readonly dryRun?: boolean; readonly consent: Consent },
  keptVolumes: readonly string[] = [],
): Promise<void> {
  const client = await context.client();
  const services = await client("GET /v1/services", { stack });
  printTargetCluster(context);
  const request = {
    name: stack,
    volumes: flags.volumes,
    ...(keptVolumes.length === 0 ? {} : { keepVolumes: keptVolumes.join(",") }),
    ...(flags.dryRun === true ? { dryRun: true } : {}),
  };
  const plan = await flags.consent.send((options) => client("DELETE /v1/stacks/{name}", request, options));
  printResult(context, renderPlan(plan));
  for (const warning of plan.warnings) printInfo(context, warning);
  if (flags.dryRun === true) return await flags.consent.require(plan.dangers);
  await waitUnlessDetached(context, services, { ...flags, waitMonitor: false });
  if (flags.volumes && !flags.detach && !isDetached(context))
    await waitForDeletions(context, (deletion) => deletion.stack === stack, flags.timeout);
}

export const ROLLBACK_FLAGS = {
  ...PROJECT_FLAGS,
  yes: YES_FLAG,
  ...WAIT_FLAGS,
  data: booleanFlag("also return the data to its backup from before the update; the newer data is kept"),
  include: repeatableFlag("PATH", "with --data: also return this folder of a host"),
  snapshot: stringFlag("ID", "with --data: choose another backup from before an update"),
  dryRun: booleanFlag("show the plan, change nothing"),
} as const;
export type RollbackFlags = ProjectFlags &
  YesFlag &
  WaitFlags & {
    readonly data: boolean;
    readonly include?: readonly string[];
    readonly snapshot?: string;
    readonly dryRun: boolean;
  };

/** davit stack rollback [STACK] */
const stackRollback = buildCommand<RollbackFlags, [string?], CliContext>({
  docs: {
    brief: "return a stack to its last good deployment",
    fullDescription:
      "Returns the stack to the last deployment that succeeded before the newest one. Removed services come back, and added ones are removed. Numbers of replicas stay as they are, and so does the data, unless you add --data. A migration that has completed does not run again. It asks before it undoes earlier changes to other services, or removes a service with data. Without a terminal, that needs --yes.",
  },
  parameters: {
    aliases: { ...PROJECT_ALIASES, y: "yes" },
    positional: optionalRefArgument("STACK", "name of the stack (default: this folder's)", completeStackNames),
    flags: ROLLBACK_FLAGS,
  },
  async func(flags, stack) {
    checkRollbackFlags(flags);
    await rollBackStack(this, flags, stack);
  },
});

/** Without `stack`, it takes this folder's. */
export async function rollBackStack(
  context: CliContext,
  flags: RollbackFlags,
  stack: string | undefined,
): Promise<void> {
  if (stack !== undefined && stack !== (flags.projectName ?? stack))
    throw new DavitError("invalid_input", `two different stacks were given: ${stack} and ${flags.projectName}`);
  const name = stack ?? (await requireProject(context, flags));
  if (stack === undefined) await requireOwnStack(context, flags);
  if (!flags.data) return await returnToGoodDeployment(context, name, flags);
  await (await import("../../operations/deploy/roll-back-data.ts")).rollBackWithData(context, name, flags);
}

export function checkRollbackFlags({ data, include, snapshot }: RollbackFlags): void {
  if ((include ?? snapshot) !== undefined && !data)
    throw new DavitError(
      "invalid_input",
      `${include === undefined ? "--snapshot" : "--include"} applies only together with --data`,
    );
}

type ConfigFlags = ComposeFlags & {
  readonly json: boolean;
  readonly explain: boolean;
  readonly quiet: boolean;
  readonly services: boolean;
};

/** davit stack config: prints the merged Compose file with all variables replaced. Needs no coordinator. */
const stackConfig = buildCommand<ConfigFlags, [], CliContext>({
  docs: { brief: "print the merged Compose configuration, or all errors in it" },
  parameters: {
    aliases: { f: "file", p: "name", q: "quiet" },
    flags: {
      ...COMPOSE_FLAGS,
      quiet: booleanFlag("only check the files"),
      services: booleanFlag("print only the names of the services"),
      explain: booleanFlag("show where each value comes from"),
      json: {
        ...JSON_FLAG,
        brief: "print JSON with the problems, the warnings, and the specification that davit would deploy",
      },
    },
  },
  async func(flags) {
    if ([flags.json || flags.explain, flags.quiet, flags.services].filter(Boolean).length > 1)
      throw new DavitError("invalid_input", "--quiet and --services cannot be combined with other kinds of output");
    if (flags.json) return printConfigAsJson(this, flags);
    const { stack, merged } = await readCompose(this, flags);
    if (flags.quiet) return;
    if (flags.services)
      return stack.services.forEach(({ name }) => printResult(this, name.slice(stack.name.length + 1)));
    const { renderCompose, renderComposeWithOrigins } = await import("#compose/render.ts");
    const render = flags.explain ? renderComposeWithOrigins : renderCompose;
    this.process.stdout.write(render(merged, stack.name));
  },
});

/** With --json, problems are part of the result, so that an editor or a pipeline can show them at their lines. */
async function printConfigAsJson(context: CliContext, flags: ConfigFlags): Promise<void> {
  const { stack, problems, warnings } = await loadCompose(context, flags);
  const flatten = (list: typeof problems) => list.map(({ at, path, message }) => ({ ...at, path, message }));
  printJson(context, {
    ...(stack === undefined ? {} : { stack }),
    problems: flatten(problems),
    warnings: flatten(warnings),
  });
  if (stack === undefined) context.process.exitCode = EXIT.usage;
}

export const STACK_COMMANDS: Commands = {
  ls: stackLs,
  ps: stackPs,
  rm: stackRm,
  rollback: stackRollback,
  snapshots: stackSnapshots,
  restore: stackRestore,
  config: stackConfig,
};
