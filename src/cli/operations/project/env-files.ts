// Compares a command's env files with those of the stack's last deployment. A forgotten --env-file would give staging
// the values of production, and a missing file or line would replace a password by a default or by nothing.

import { existsSync } from "node:fs";
import { relative, resolve } from "node:path";
import { envFileVariables, type UnsetVariables, unsetVariables, usedVariables } from "#compose/used-variables.ts";
import { RECORDED_ENV_LIMITS } from "#contract/base/constants.ts";
import type { StackInputs } from "#contract/services/service-spec.ts";
import { deepEqual } from "#core/base/canonical.ts";
import type { Danger } from "#core/base/errors.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import type { CliContext } from "../../base/context.ts";
import { type ComposeResult, hasComposeFile, loadCompose } from "../load/compose-files.ts";
import { findRecordedProject } from "./other-project.ts";
import { type ProjectFlags, requireProject, toComposeFlags } from "./project.ts";

type RecordedEnv = NonNullable<StackInputs["env"]>;
type DeployFlags = { readonly build: boolean };

/**
 * Returns what a deployment records. Values are never among it. A variable stays recorded while the shell stands in for
 * its line, and while services that are not deployed now may have its value.
 */
export async function envToRecord(
  context: CliContext,
  compose: ComposeResult,
  isPartial: boolean,
): Promise<RecordedEnv> {
  const { files, variables } = describeEnv(context, compose);
  const recorded = await findRecordedEnv(context, compose);
  const kept = recorded?.variables.filter((name) => isPartial || compose.env.variables.values[name]) ?? [];
  return { files, variables: [...new Set([...variables, ...kept])].slice(0, RECORDED_ENV_LIMITS.variables).sort() };
}

async function findRecordedEnv(context: CliContext, { stack }: ComposeResult): Promise<RecordedEnv | undefined> {
  return (await findRecordedProject(await context.client(), stack.name))?.inputs?.env;
}

function describeEnv({ cwd }: CliContext, compose: ComposeResult): RecordedEnv {
  const { env, merged, stack } = compose;
  const { values, origins } = env.variables;
  const used = usedVariables(merged, stack.services);
  const ofProject = Object.entries(origins)
    .filter(([name, origin]) => used.has(name) && values[name] !== "" && env.files.includes(resolve(cwd, origin)))
    .map(([name]) => name);
  const variables = [...ofProject, ...envFileVariables(merged, stack.services, ofProject)].filter(
    (name) => name.length <= RECORDED_ENV_LIMITS.nameChars,
  );
  return { files: envFilesOf(compose), variables };
}

/** A file such as /etc/shop.env is the same for checkouts in different places. */
function envFilesOf({ env, directory }: Pick<ComposeResult, "env" | "directory">): readonly string[] {
  return env.files
    .slice(0, RECORDED_ENV_LIMITS.files)
    .map((path) => (path.split("/")[1] === directory.split("/")[1] ? relative(directory, path) : path));
}

/** For `stop` and `down`. Whoever names staging's env file, and forgets its stack's name, does not mean production. */
export async function findWrongStackDangers(context: CliContext, flags: ProjectFlags): Promise<readonly Danger[]> {
  if ((flags.envFile ?? []).length === 0 || flags.projectName !== undefined) return [];
  if (!(await hasComposeFile(context, flags))) return [];
  const subject = await requireProject(context, flags);
  const recorded = (await findRecordedProject(await context.client(), subject))?.inputs?.env?.files;
  const files = envFilesOf(await loadCompose(context, toComposeFlags(flags)));
  if (recorded === undefined || deepEqual(recorded, files)) return [];
  const hint = "name the stack that you mean with --project-name";
  return [{ kind: "other_env_files", subject, message: describeOtherFiles(subject, recorded, files), hint }];
}

function describeOtherFiles(stack: string, recorded: readonly string[], files: readonly string[]): string {
  return `stack ${stack} was deployed with ${listFiles(recorded)}, but this command reads ${listFiles(files)}`;
}

/** `run` passes no flags, because its container replaces no value. */
export async function findEnvDangers(
  context: CliContext,
  compose: ComposeResult,
  flags?: DeployFlags,
): Promise<readonly Danger[]> {
  const { name: subject } = compose.stack;
  const recorded = await findRecordedEnv(context, compose);
  if (recorded === undefined) return [];
  const { files, variables } = describeEnv(context, compose);
  const hasSameFiles = deepEqual(recorded.files, files);
  const suspects =
    flags === undefined ? [] : recorded.variables.filter((name) => !hasSameFiles || !variables.includes(name));
  const { emptied, changed } = await findUnset(context, compose, suspects, flags?.build === true);
  if (hasSameFiles) {
    if (changed.length === 0) return [];
    const message = `stack ${subject} would lose the value of ${listVariables(changed)}, because its env files no longer set it`;
    return [{ kind: "value_lost", subject, message, hint: "to keep a value, add its line again" }];
  }
  // A project's first env file usually brings new variables, or takes over the values that its Compose file had.
  if (recorded.files.length === 0 && !(await replacesValues(context, compose))) return [];
  const message = describeOtherFiles(subject, recorded.files, files) + describeLoss({ emptied, changed });
  const hint = `${howToUse(context, compose, recorded)}${flags === undefined ? ". --deployed uses the deployed values" : ""}`;
  return [{ kind: "other_env_files", subject, message, hint }];
}

async function replacesValues(context: CliContext, compose: ComposeResult): Promise<boolean> {
  return (await readUpdates(context, compose)).some(({ deployed, next }) =>
    Object.entries(deployed.template.container.env).some(
      ([name, value]) => value !== "" && (next.template.container.env[name] ?? value) !== value,
    ),
  );
}

async function readUpdates(
  context: CliContext,
  { stack }: ComposeResult,
): Promise<readonly { readonly deployed: ServiceSpec; readonly next: ServiceSpec }[]> {
  const client = await context.client();
  const updates = (await client("GET /v1/services", { stack: stack.name })).map(async ({ id, name }) => {
    const next = stack.services.find((service) => service.name === name);
    return next === undefined ? [] : { deployed: (await client("GET /v1/services/{ref}", { ref: id })).spec, next };
  });
  return (await Promise.all(updates)).flat();
}

function describeLoss({ emptied, changed }: UnsetVariables): string {
  if (emptied.length > 0) return `. That would empty ${emptied.join(", ")}`;
  return changed.length === 0 ? "" : `. It loses the value of ${listVariables(changed)}`;
}

/** Returns those of `suspects` whose absence changes a deployed service. */
async function findUnset(
  context: CliContext,
  compose: ComposeResult,
  suspects: readonly string[],
  isBuilt: boolean,
): Promise<UnsetVariables> {
  if (suspects.length === 0) return { emptied: [], changed: [] };
  const found = (await readUpdates(context, compose)).map((update) =>
    unsetVariables(compose.merged, compose.env.variables.values, { ...update, isBuilt }),
  );
  return {
    emptied: suspects.filter((name) => found.some(({ emptied }) => emptied.includes(name))),
    changed: suspects.filter((name) => found.some(({ changed }) => changed.includes(name))),
  };
}

function listVariables(names: readonly string[]): string {
  return names.map((name) => name.replace(/^(.*?)\/(.*)/, "$2 (from the env_file of $1)")).join(", ");
}

function listFiles(files: readonly string[]): string {
  return files.length === 0 ? "no env file" : files.join(" and ");
}

function howToUse({ cwd }: CliContext, { directory }: ComposeResult, { files }: RecordedEnv): string {
  if (files.length === 0) return "check that these values are meant for this stack";
  const paths = files.map((file) => relative(cwd, resolve(directory, file)));
  const missing = paths.filter((path) => !existsSync(resolve(cwd, path)));
  const use = `use ${paths.map((path) => `--env-file ${quoteWord(path)}`).join(" ")}`;
  return missing.length === 0
    ? `to keep those values, ${use}`
    : `create ${listFiles(missing)} and ${use}, or set the variables that the Compose file names in the shell`;
}
