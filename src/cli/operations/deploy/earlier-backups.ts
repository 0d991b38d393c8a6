// Says before a deployment that a new volume would start without the data of its backups, and asks in a terminal.

import type { EarlierBackupsView } from "#contract/volumes/backups.ts";
import { secretNamesOf } from "#core/backups/login.ts";
import { DavitError, type ErrorCode, reasonOf } from "#core/base/errors.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { askYesNo, type CliContext, printInfo } from "../../base/context.ts";

/** The look usually takes about a second. */
const NOTE_AFTER_MS = 2_000;
/** An older coordinator cannot look. The deployment reports the other errors itself, and with their place in the file. */
const UNREPORTED_ERRORS: ReadonlySet<ErrorCode> = new Set(["not_found", "forbidden", "invalid_input"]);

/** Throws `conflict` if the user does not agree. */
export async function confirmEarlierBackups(
  context: CliContext,
  stack: StackSpec,
  flags: { readonly yes?: boolean; readonly dryRun: boolean },
): Promise<void> {
  const { name } = stack;
  const client = await context.client();
  const existing = new Set((await client("GET /v1/volumes")).map((volume) => volume.name));
  const volumes = stack.volumes.filter(
    (volume) => !volume.external && volume.perReplica !== true && !existing.has(volume.name),
  );
  if (volumes.length === 0) return;
  const needed = new Set(volumes.flatMap(({ backup }) => (backup ? [backup.password, ...secretNamesOf(backup)] : [])));
  const body = { volumes, secrets: (stack.secrets ?? []).filter((secret) => needed.has(secret.name)) };
  const names = volumes.map((volume) => volume.name).join(", ");
  const cancelNote = context.setTimer(NOTE_AFTER_MS, () =>
    printInfo(context, `looking for earlier backups of ${names}`),
  );
  const findings = await client("POST /v1/stacks/{name}/earlier-backups", { name, body })
    .catch((error: unknown) => findingsAfterError(names, error))
    .finally(cancelNote);
  for (const { message, hint } of findings) printInfo(context, `warning: ${message}\nhint: ${hint}`);
  const mayAsk = context.canPrompt && flags.yes !== true && !flags.dryRun;
  if (findings.length === 0 || !mayAsk || (await askYesNo(context, "Deploy without a restore?"))) return;
  throw new DavitError("conflict", `davit did not deploy ${name}`);
}

/** A script's deployment does not fail only because this look has. */
function findingsAfterError(names: string, error: unknown): readonly Pick<EarlierBackupsView, "message" | "hint">[] {
  if (error instanceof DavitError && UNREPORTED_ERRORS.has(error.code)) return [];
  const message = `davit cannot look for earlier backups of ${names}: ${reasonOf(error)}`;
  return [{ message, hint: "if you expect backups, restore them first" }];
}
