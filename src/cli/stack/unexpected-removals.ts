// Warns before a deployment removes services that Docker Compose would leave running. There are two cases: the
// service's profile is not active, or the service belongs to another project that has the same folder name, and so the
// same stack name.

import { profilesOf } from "../../compose/profiles.ts";
import { get, mapAt } from "../../compose/tree/node.ts";
import type { ComposeResult } from "../compose-files.ts";
import { askYesNo, type CliContext, printInfo } from "../context.ts";
import { EXIT } from "../exit-codes.ts";

/** Returns false if the user declines. Asks only on a terminal, so that the question does not block scripts. */
export async function confirmRemovals(
  context: CliContext,
  { stack, merged }: ComposeResult,
  flags: { readonly dryRun: boolean; readonly removeOrphans: boolean },
): Promise<boolean> {
  const client = await context.client();
  const deployedNames = (await client("GET /v1/services", { stack: stack.name })).map(({ name }) => name);
  const declarationOf = (name: string) => get(mapAt(merged, "services"), name.slice(stack.name.length + 1));
  const removedNames = deployedNames.filter((name) => !stack.services.some((service) => service.name === name));
  for (const name of removedNames) {
    const declaration = declarationOf(name);
    if (declaration === undefined || stack.services.length === 0) continue;
    const flag = `--profile ${profilesOf(declaration)[0]}`;
    printInfo(context, `warning: this removes ${name}, because its profile is not active; ${flag} keeps it`);
  }
  if (deployedNames.length === 0 || deployedNames.some((name) => declarationOf(name) !== undefined)) return true;
  printInfo(
    context,
    `warning: stack ${stack.name} has no service in common with this file. If that stack belongs to another project, choose another stack name with --name`,
  );
  if (flags.dryRun || flags.removeOrphans || !context.canPrompt) return true;
  if (await askYesNo(context, `Remove ${removedNames.join(", ")}?`)) return true;
  printInfo(context, "nothing was deployed");
  context.process.exitCode = EXIT.failed;
  return false;
}
