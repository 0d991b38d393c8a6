// Defines `davit rollback`, which undoes the last deployment of this folder's stack or function.

import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { buildCommand } from "@stricli/core";
import type { StackProject } from "#contract/services/service-spec.ts";
import { DavitError } from "#core/base/errors.ts";
import { relationOf } from "#core/facts/stacks/stack-projects.ts";
import { functionStackName, isServerlessFunction } from "#core/model/functions/function.ts";
import type { CliContext } from "../../base/context.ts";
import { singleRefArgument } from "../../base/refs.ts";
import { rollBackService } from "../../operations/deploy/roll-back-service.ts";
import { identifyProject } from "../../operations/load/identity.ts";
import { requireOwnStack, findRecordedProject } from "../../operations/project/other-project.ts";
import {
  completeProjectServiceNames,
  findProject,
  findServices,
  PROJECT_ALIASES,
} from "../../operations/project/project.ts";
import { checkRollbackFlags, ROLLBACK_FLAGS, type RollbackFlags, rollBackStack } from "./commands.ts";

const [NAME_ARGUMENT] = singleRefArgument(
  "NAME",
  "only this service or function",
  completeProjectServiceNames,
).parameters;

export const rollback = buildCommand<RollbackFlags, [string?], CliContext>({
  docs: {
    brief: "undo the last deployment of this folder's stack or function",
    fullDescription:
      "Returns this folder's stack or function to the last deployment that succeeded before the newest one. Removed services come back, and added ones are removed. Numbers of replicas stay as they are, and so does the data, unless you add --data.",
  },
  parameters: {
    aliases: { ...PROJECT_ALIASES, y: "yes" },
    positional: { kind: "tuple", parameters: [{ ...NAME_ARGUMENT, optional: true }] },
    flags: ROLLBACK_FLAGS,
  },
  async func(flags, name) {
    checkRollbackFlags(flags);
    const functionStack = await findFunctionStack(this, flags, name);
    if (functionStack !== undefined || name === undefined) return await rollBackStack(this, flags, functionStack);
    if (flags.data)
      throw new DavitError(
        "invalid_input",
        "--data applies only to a whole stack or a function, whose data belongs together",
        {
          hint: `leave out ${name}`,
        },
      );
    if (flags.dryRun)
      throw new DavitError("invalid_input", "--dry-run applies only to a whole stack or a function", {
        hint: `to see the versions of the service: \`davit rollout history ${name}\``,
      });
    await requireOwnStack(this, flags, [name]);
    for (const { id } of await findServices(this, flags, [name])) await rollBackService(this, flags, id);
  },
});

/** Returns the stack of the function that the user means, or undefined if they mean none. Throws if it is unclear. */
async function findFunctionStack(
  context: CliContext,
  flags: RollbackFlags,
  name: string | undefined,
): Promise<string | undefined> {
  if (flags.projectName !== undefined || (flags.file ?? []).length > 0) return undefined;
  const client = await context.client();
  const [services, folderStack] = await Promise.all([client("GET /v1/services"), findProject(context, flags)]);
  const functionStacks = [...new Set(services.filter(isServerlessFunction).flatMap(({ stack }) => stack ?? []))].filter(
    (stack) => stack !== folderStack,
  );
  if (name !== undefined) {
    const isService = services.some((service) => service.name === `${folderStack}_${name}`);
    return isService ? undefined : functionStacks.find((stack) => stack === functionStackName(name));
  }
  const projects = await Promise.all(functionStacks.map((stack) => findRecordedProject(client, stack)));
  const found = functionStacks.filter((_, index) => isDeployedFrom(context.cwd, projects[index]));
  const isStackDeployed = folderStack !== undefined && services.some(({ stack }) => stack === folderStack);
  const candidates = isStackDeployed ? [folderStack, ...found] : found;
  if (candidates.length > 1)
    throw new DavitError("conflict", `this folder has several deployments: ${candidates.join(", ")}`, {
      hint: `choose one: ${candidates.map((stack) => `\`davit rollback -p ${stack}\``).join(", or ")}`,
    });
  if (folderStack === undefined && found.length === 0)
    throw new DavitError("invalid_input", "this folder has no Compose file, and davit knows of no function from it", {
      hint: "change to the project's folder, or add a name from `davit function ls` or `davit service ls`",
    });
  return found[0];
}

/** A site is deployed from the output folder of its project, such as `dist`. */
function isDeployedFrom(folder: string, recorded: StackProject | undefined): boolean {
  if (recorded === undefined) return false;
  const outputFolders = existsSync(join(folder, "package.json")) ? [join(folder, basename(recorded.folder))] : [];
  return [folder, ...outputFolders].some(
    (path) => existsSync(path) && relationOf(recorded, identifyProject(path)) === "same",
  );
}
