// Warns before a deployment removes a service whose profile is not active. Docker Compose would leave it running.

import { profilesOf } from "../../compose/profiles.ts";
import { get, mapAt } from "../../compose/tree/node.ts";
import type { ComposeResult } from "../compose-files.ts";
import { type CliContext, printInfo } from "../context.ts";

export async function warnOfInactiveProfiles(context: CliContext, { stack, merged }: ComposeResult): Promise<void> {
  if (stack.services.length === 0) return;
  const client = await context.client();
  for (const { name } of await client("GET /v1/services", { stack: stack.name })) {
    const declaration = get(mapAt(merged, "services"), name.slice(stack.name.length + 1));
    if (declaration === undefined || stack.services.some((service) => service.name === name)) continue;
    const flag = `--profile ${profilesOf(declaration)[0]}`;
    printInfo(context, `warning: this removes ${name}, because its profile is not active; ${flag} keeps it`);
  }
}
