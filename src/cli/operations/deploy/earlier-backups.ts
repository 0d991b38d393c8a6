// Finds the new volumes of a deployment that would start without the data of their backups.

import type { EarlierBackupsView } from "#contract/volumes/backups.ts";
import { secretNamesOf } from "#core/backups/login.ts";
import { type Danger, DavitError, type ErrorCode, reasonOf } from "#core/base/errors.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

/** The look usually takes about a second. */
const NOTE_AFTER_MS = 2_000;
/** The deployment reports these errors itself, and with their place in the file. */
const UNREPORTED_ERRORS: ReadonlySet<ErrorCode> = new Set(["not_found", "forbidden", "invalid_input"]);

/** Backups of a volume that its owner has deleted are only mentioned. */
export async function findEarlierBackupDangers(context: CliContext, stack: StackSpec): Promise<readonly Danger[]> {
  const { name } = stack;
  const client = await context.client();
  const existing = new Set((await client("GET /v1/volumes")).map((volume) => volume.name));
  const volumes = stack.volumes.filter(
    (volume) => !volume.external && volume.perReplica !== true && !existing.has(volume.name),
  );
  if (volumes.length === 0) return [];
  const needed = new Set(volumes.flatMap(({ backup }) => (backup ? [backup.password, ...secretNamesOf(backup)] : [])));
  const body = { volumes, secrets: (stack.secrets ?? []).filter((secret) => needed.has(secret.name)) };
  const names = volumes.map((volume) => volume.name).join(", ");
  const cancelNote = context.setTimer(NOTE_AFTER_MS, () =>
    printInfo(context, `looking for earlier backups of ${names}`),
  );
  const findings = await client("POST /v1/stacks/{name}/earlier-backups", { name, body })
    .catch((error: unknown) => findingsAfterError(names, error))
    .finally(cancelNote);
  for (const { message, hint, needsConsent } of findings)
    if (needsConsent !== true) printInfo(context, `warning: ${message}\nhint: ${hint}`);
  return findings
    .filter(({ needsConsent }) => needsConsent === true)
    .map(({ volume, message, hint }) => ({ kind: "backups_not_restored", subject: volume, message, hint }));
}

/** A script's deployment does not fail only because this look has. */
function findingsAfterError(names: string, error: unknown): readonly EarlierBackupsView[] {
  if (error instanceof DavitError && UNREPORTED_ERRORS.has(error.code)) return [];
  const message = `davit cannot look for earlier backups of ${names}: ${reasonOf(error)}`;
  return [{ volume: names, result: "unknown", message, hint: "if you expect backups, restore them first" }];
}
