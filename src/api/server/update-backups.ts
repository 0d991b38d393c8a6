// Commits a command only after the stacks whose data it gives to new code are backed up. By default the request waits
// for that. A client that can show progress, or ask its user, says so in a header, and repeats the request afterwards.

import { confinementOfScopes } from "#auth/roles.ts";
import { BACKUP_FOLLOWED_HEADER } from "#contract/base/constants.ts";
import { DavitError } from "#core/base/errors.ts";
import { type NewCode, newCodeIn } from "#core/commands/backups/cluster/new-code.ts";
import { type BackupAttempt, isAnswered, withUpdateBackup } from "#core/commands/backups/cluster/update-backups.ts";
import { type Command, unchanged } from "#core/commands/base/command.ts";
import { notBackedUpWarning } from "#core/facts/cluster/update-backups.ts";
import type { StackEntry } from "#core/model/cluster/cluster-backup.ts";
import type { MutationResult } from "../backend/backend.ts";
import type { Actor } from "./context.ts";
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
  const givenUp = new Set<string>();
  // An earlier backup is that of an interrupted command, and lacks the writes since.
  const isOwn = actor.hasFollowedBackup === true;
  let found: readonly NewCode[] = [];
  let missing: NewCode | undefined;
  const guarded: Command<Result> = (state, context) => {
    const outcome = command(state, context);
    found = newCodeIn(state, outcome.changes, context);
    const isOpen = ({ stack }: NewCode): boolean =>
      !givenUp.has(stack) && !(isOwn && isAnswered(backups.updateBackupOf(stack), actor.backup === "report"));
    missing = actor.backup === "skip" ? undefined : found.find(isOpen);
    if (missing !== undefined) return unchanged(outcome.result);
    return found.reduce((sum, one) => {
      const attempt = backups.updateBackupOf(one.stack);
      const recorded = withUpdateBackup(state, sum, { ...one, made: attempt?.entry }, context);
      return actor.backup === undefined
        ? { ...recorded, result: withWarnings(sum.result, warningsOf(actor, one, attempt)) }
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
    if (actor.backup === "report") throw pendingError(stack);
    const isRunning = (attempt?: BackupAttempt): boolean => attempt !== undefined && !isAnswered(attempt, false);
    for (let step = 0; step < MAX_WAIT_STEPS && isRunning(backups.updateBackupOf(stack)); step++)
      await backups.waitForUpdateBackup(stack, WAIT_STEP_MS);
    givenUp.add(stack);
  }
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
  return trouble !== undefined && isConfined(actor)
    ? "the backup has failed or is slow, for a reason that only an admin may read"
    : trouble;
}

export function backupWarningsFor(
  actor: Actor,
  { warnings = [] }: Pick<StackEntry, "warnings"> = {},
): readonly string[] {
  return warnings.length > 0 && isConfined(actor)
    ? ["the backup has a warning, which only an admin may read"]
    : warnings;
}

function warningsOf(actor: Actor, { stack }: NewCode, attempt: BackupAttempt | undefined): readonly string[] {
  if (attempt?.entry !== undefined) return backupWarningsFor(actor, attempt.entry);
  return [notBackedUpWarning(stack, troubleFor(actor, attempt?.trouble) ?? "the request cannot wait any longer")];
}

/** The results of deployments and of changed services have warnings. */
function withWarnings<Result>(result: Result, added: readonly string[]): Result {
  const { warnings } = (result ?? {}) as { readonly warnings?: readonly string[] };
  return warnings === undefined ? result : { ...result, warnings: [...warnings, ...added] };
}
