// Says before a deployment that a new volume would start without the data of its backups, and asks in a terminal.

import { listIfSupported } from "#client/client.ts";
import { secretNamesOf } from "#core/backups/login.ts";
import { DavitError } from "#core/base/errors.ts";
import { isRestorableBeforeDeployment } from "#core/commands/backups/earlier-backups.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { askYesNo, type CliContext, printInfo } from "../../base/context.ts";

/** Throws `conflict` if the user does not agree. */
export async function confirmEarlierBackups(
  context: CliContext,
  stack: StackSpec,
  flags: { readonly yes?: boolean; readonly dryRun: boolean },
): Promise<void> {
  const { name } = stack;
  const client = await context.client();
  const existing = new Set((await client("GET /v1/volumes")).map((volume) => volume.name));
  const volumes = stack.volumes.filter((volume) => isRestorableBeforeDeployment(volume) && !existing.has(volume.name));
  if (volumes.length === 0) return;
  const needed = new Set(volumes.flatMap(({ backup }) => (backup ? [backup.password, ...secretNamesOf(backup)] : [])));
  const body = { volumes, secrets: (stack.secrets ?? []).filter((secret) => needed.has(secret.name)) };
  printInfo(context, `looking for earlier backups of ${volumes.map((volume) => volume.name).join(", ")}`);
  const findings = await listIfSupported(client("POST /v1/stacks/{name}/earlier-backups", { name, body }));
  for (const { message, hint } of findings) printInfo(context, `warning: ${message}\nhint: ${hint}`);
  const mayAsk = context.canPrompt && flags.yes !== true && !flags.dryRun;
  if (findings.length === 0 || !mayAsk || (await askYesNo(context, "Deploy without a restore?"))) return;
  throw new DavitError("conflict", `davit did not deploy ${name}`);
}
