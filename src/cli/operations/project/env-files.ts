// Compares a command's env files with those of the stack's last deployment. A forgotten --env-file would give staging
// the values of production, and a missing file or line would replace a password by a default or by nothing.

import { existsSync } from "node:fs";
import { relative, resolve } from "node:path";
import { envFileVariables, type UnsetVariables, unsetVariables, usedVariables } from "#compose/used-variables.ts";
import { RECORDED_ENV_LIMITS } from "#contract/base/constants.ts";
import type { StackInputs } from "#contract/services/service-spec.ts";
import { deepEqual } from "#core/base/canonical.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import type { CliContext } from "../../base/context.ts";
import { toSingleLine } from "../../base/sanitize.ts";
import type { ComposeResult } from "../load/compose-files.ts";
import { ask, type Conflict, refusal, warn } from "./conflict.ts";
import { findRecordedProject } from "./other-project.ts";

type RecordedEnv = NonNullable<StackInputs["env"]>;
type DeployFlags = { readonly dryRun: boolean; readonly build: boolean };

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

function describeEnv({ cwd }: CliContext, { env, directory, merged, stack }: ComposeResult): RecordedEnv {
  const { values, origins } = env.variables;
  const used = usedVariables(merged, stack.services);
  const ofProject = Object.entries(origins)
    .filter(([name, origin]) => used.has(name) && values[name] !== "" && env.files.includes(resolve(cwd, origin)))
    .map(([name]) => name);
  const variables = [...ofProject, ...envFileVariables(merged, stack.services, ofProject)].filter(
    (name) => name.length <= RECORDED_ENV_LIMITS.nameChars,
  );
  // A file such as /etc/shop.env is the same for checkouts in different places.
  const files = env.files.map((path) =>
    path.split("/")[1] === directory.split("/")[1] ? relative(directory, path) : path,
  );
  return { files: files.slice(0, RECORDED_ENV_LIMITS.files), variables };
}

/** Returns false if the user declines. Throws `conflict` if other files would empty values. `run` passes no flags. */
export async function confirmEnvFiles(
  context: CliContext,
  compose: ComposeResult,
  flags?: DeployFlags,
): Promise<boolean> {
  const { name: stack } = compose.stack;
  const recorded = await findRecordedEnv(context, compose);
  if (recorded === undefined) return true;
  const { files, variables } = describeEnv(context, compose);
  const hasSameFiles = deepEqual(recorded.files, files);
  const suspects =
    flags === undefined ? [] : recorded.variables.filter((name) => !hasSameFiles || !variables.includes(name));
  const { emptied, changed } = await findUnset(context, compose, suspects, flags?.build === true);
  if (hasSameFiles && changed.length === 0) return true;
  const toEmpty =
    emptied.length === 0 ? "" : `. To empty a variable on purpose, write ${emptied[0]}= before the command`;
  const [reason, hint, question] = hasSameFiles
    ? [
        `loses the value of ${listVariables(changed)} in this deployment, because its env files no longer set it`,
        "to keep a value, add its line again",
        `Deploy ${stack} without ${listVariables(changed)}?`,
      ]
    : [
        `was deployed with ${listFiles(recorded.files)}, but this command reads ${listFiles(files)}${describeLoss({ emptied, changed })}`,
        `${howToUse(context, compose, recorded)}${flags === undefined ? ". --deployed uses the deployed values" : toEmpty}`,
        `Use ${listFiles(files)} for ${stack}?`,
      ];
  const conflict: Conflict = { stack, verb: "deploy", reason: toSingleLine(reason), hint: toSingleLine(hint) };
  if (flags?.dryRun === true) return warn(context, conflict);
  // A script may have removed a line on purpose.
  if (!hasSameFiles && emptied.length > 0) throw refusal(conflict);
  return context.canPrompt ? await ask(context, conflict, question) : warn(context, conflict);
}

function describeLoss({ emptied, changed }: UnsetVariables): string {
  if (emptied.length > 0) return `. That would empty ${emptied.join(", ")}`;
  return changed.length === 0 ? "" : `. It loses the value of ${listVariables(changed)}`;
}

/** Returns those of `suspects` whose absence changes a deployed service. */
async function findUnset(
  context: CliContext,
  { stack, merged, env }: ComposeResult,
  suspects: readonly string[],
  isBuilt: boolean,
): Promise<UnsetVariables> {
  if (suspects.length === 0) return { emptied: [], changed: [] };
  const client = await context.client();
  const searches = (await client("GET /v1/services", { stack: stack.name })).map(async ({ id, name }) => {
    const next = stack.services.find((service) => service.name === name);
    if (next === undefined) return [];
    const { spec: deployed } = await client("GET /v1/services/{ref}", { ref: id });
    return unsetVariables(merged, env.variables.values, { deployed, next, isBuilt });
  });
  const found = (await Promise.all(searches)).flat();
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
