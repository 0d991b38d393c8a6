// Compares a command's env files with those of the stack's last deployment. A forgotten --env-file would give staging
// the values of production, and a checkout without .env would deploy empty ones.

import { existsSync } from "node:fs";
import { relative, resolve } from "node:path";
import { emptiedVariables, usedVariables } from "#compose/used-variables.ts";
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

/** Returns what a deployment records. Values are never among it. */
export function describeEnv({ cwd }: CliContext, { env, directory, merged, stack }: ComposeResult): RecordedEnv {
  const { values, origins } = env.variables;
  const used = usedVariables(merged, stack.services);
  const variables = Object.entries(origins)
    .filter(([name, origin]) => used.has(name) && values[name] !== "" && env.files.includes(resolve(cwd, origin)))
    .map(([name]) => name)
    .filter((name) => name.length <= RECORDED_ENV_LIMITS.nameChars);
  // A file such as /etc/shop.env is the same for checkouts in different places.
  const files = env.files.map((path) =>
    path.split("/")[1] === directory.split("/")[1] ? relative(directory, path) : path,
  );
  return {
    files: files.slice(0, RECORDED_ENV_LIMITS.files),
    variables: variables.sort().slice(0, RECORDED_ENV_LIMITS.variables),
  };
}

/** Returns false if the user declines. Throws `conflict` if a deployment would empty values. `run` passes no flags. */
export async function confirmEnvFiles(
  context: CliContext,
  compose: ComposeResult,
  flags?: DeployFlags,
): Promise<boolean> {
  const { name: stack } = compose.stack;
  const recorded = (await findRecordedProject(await context.client(), stack))?.inputs?.env;
  const { files } = describeEnv(context, compose);
  if (recorded === undefined || deepEqual(recorded.files, files)) return true;
  const emptied = flags === undefined ? [] : await findEmptied(context, compose, recorded, flags.build);
  const loss = emptied.length === 0 ? "" : `. That would empty ${emptied.join(", ")}`;
  const toEmpty =
    emptied.length === 0 ? "" : `. To empty a variable on purpose, write ${emptied[0]}= before the command`;
  const conflict: Conflict = {
    stack,
    verb: "deploy",
    reason: toSingleLine(
      `was deployed with ${listFiles(recorded.files)}, but this command reads ${listFiles(files)}${loss}`,
    ),
    hint: toSingleLine(
      `${howToUse(context, compose, recorded)}${flags === undefined ? ". --deployed uses the deployed values" : toEmpty}`,
    ),
  };
  if (flags?.dryRun === true) return warn(context, conflict);
  if (emptied.length > 0) throw refusal(conflict);
  return context.canPrompt
    ? await ask(context, conflict, `Use ${listFiles(files)} for ${stack}?`)
    : warn(context, conflict);
}

async function findEmptied(
  context: CliContext,
  { stack, merged, env }: ComposeResult,
  recorded: RecordedEnv,
  isBuilt: boolean,
): Promise<readonly string[]> {
  const client = await context.client();
  const emptied: string[] = [];
  for (const { id, name } of await client("GET /v1/services", { stack: stack.name })) {
    const next = stack.services.find((service) => service.name === name);
    if (next === undefined) continue;
    const { spec: deployed } = await client("GET /v1/services/{ref}", { ref: id });
    emptied.push(...emptiedVariables(merged, env.variables.values, { deployed, next, isBuilt }));
  }
  return recorded.variables.filter((name) => emptied.includes(name));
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
