// Commits a command only after the stacks whose data it gives to new code are backed up. By default the request waits
// for that. A client that can show progress says so in a header, and repeats the request afterwards. A backup that has
// failed is a danger.

import { confinementOfScopes } from "#auth/roles.ts";
import { BACKUP_FOLLOWED_HEADER } from "#contract/base/constants.ts";
import type { DangerView } from "#contract/base/problem.ts";
import { DavitError } from "#core/base/errors.ts";
import { type NewCode, newCodeIn } from "#core/commands/backups/new-code.ts";
import { isAnswered, withUpdateBackup } from "#core/commands/backups/update-backups.ts";
import { type Command, unchanged } from "#core/commands/base/command.ts";
import type { StackEntry } from "#core/model/cluster/cluster-backup.ts";
import type { Backend, MutationResult } from "../backend/backend.ts";
import type { Actor } from "./context.ts";
import { dangerView, hasConsent, refusalFor } from "./dangers.ts";
import type { ApiDependencies } from "./dependencies.ts";

const WAIT_STEP_MS = 1_000;
/** The server closes a connection that has been silent for two minutes. */
const MAX_WAIT_STEPS = 100;

export async function commitAfterBackups<Result>(
  { backend }: ApiDependencies,
  actor: Actor,
  command: Command<Result>,
): Promise<MutationResult<Result>> {
  const { clusterBackups: backups } = backend;
  const begun = new Set<string>();
  // An earlier backup is that of an interrupted command, and lacks the writes since.
  const isOwn = (stack: string): boolean => actor.hasFollowedBackup === true || begun.has(stack);
  let found: readonly NewCode[] = [];
  let missing: NewCode | undefined;
  const needsBackup = (one: NewCode): boolean => {
    const attempt = backups.updateBackupOf(one.stack);
    const danger = noBackupDanger(backend, one, troubleFor(actor, attempt?.trouble));
    if (actor.backup === "skip" || hasConsent(actor, danger)) return false;
    if (!isOwn(one.stack) || !isAnswered(attempt)) return true;
    if (attempt?.entry === undefined) throw refusalFor([danger]);
    return false;
  };
  const guarded: Command<Result> = (state, context) => {
    const outcome = command(state, context);
    found = newCodeIn(state, outcome.changes, context);
    missing = found.find(needsBackup);
    if (missing !== undefined) return unchanged(outcome.result);
    return found.reduce((sum, one) => {
      const made = backups.updateBackupOf(one.stack)?.entry;
      const recorded = withUpdateBackup(state, sum, { ...one, made }, context);
      return actor.backup === undefined
        ? { ...recorded, result: withWarnings(sum.result, backupWarningsFor(actor, made)) }
        : recorded;
    }, outcome);
  };
  for (;;) {
    const mutation = await backend.mutate(guarded);
    if (missing === undefined) {
      for (const { stack } of found) backups.endUpdateBackup(stack);
      return mutation;
    }
    const { stack } = missing;
    // The checks of a confined token's grants have not seen the change yet.
    backups.beginUpdateBackup(isConfined(actor) ? { ...missing, images: [] } : missing);
    if (actor.backup === "report" || begun.has(stack)) throw pendingError(stack);
    begun.add(stack);
    const isRunning = (): boolean => (backups.updateBackupOf(stack) ?? { ageMs: 0 }).ageMs === undefined;
    for (let step = 0; step < MAX_WAIT_STEPS && isRunning(); step++)
      await backups.waitForUpdateBackup(stack, WAIT_STEP_MS);
  }
}

/** The consent is for this code, whatever the reason is. So the request that has it needs no further attempt. */
function noBackupDanger(backend: Backend, { stack, code }: NewCode, reason = ""): DangerView {
  const hint = "remove the cause and try again, or add --no-backup";
  return {
    ...dangerView(backend, { kind: "no_backup", subject: stack, message: code.join(), hint }),
    message: `new code would run on the data of ${stack} without a backup, because that has failed: ${reason}`,
  };
}

function isConfined({ scopes }: Actor): boolean {
  return confinementOfScopes(scopes) !== undefined;
}

function pendingError(stack: string): DavitError {
  return new DavitError("conflict", `${stack} is being backed up before its update`, {
    kind: "backup_pending",
    details: [{ where: stack, message: "nothing has changed yet" }],
    hint: `follow GET /v1/stacks/${stack}/update-backup, and then repeat the request with the header ${BACKUP_FOLLOWED_HEADER}: true`,
  });
}

/** The reasons name the repository and the nodes, which a confined token may not know. */
export function troubleFor(actor: Actor, trouble: string | undefined): string | undefined {
  return trouble !== undefined && isConfined(actor) ? "only an admin may read the reason" : trouble;
}

export function backupWarningsFor(
  actor: Actor,
  { warnings = [] }: Pick<StackEntry, "warnings"> = {},
): readonly string[] {
  return warnings.length > 0 && isConfined(actor)
    ? ["the backup has a warning, which only an admin may read"]
    : warnings;
}

/** The results of deployments and of changed services have warnings. */
function withWarnings<Result>(result: Result, added: readonly string[]): Result {
  const { warnings } = (result ?? {}) as { readonly warnings?: readonly string[] };
  return warnings === undefined ? result : { ...result, warnings: [...warnings, ...added] };
}
