// Looks into the repositories of a deployment's new volumes, before their services start without the data that is there.

import { confinementOfScopes } from "#auth/roles.ts";
import type { EarlierBackupsRequest, EarlierBackupsView } from "#contract/volumes/backups.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import type { ListingResult } from "#core/backups/presence.ts";
import { isRepositoryMissing, isWrongPassword } from "#core/backups/volume-backups.ts";
import { reasonOf } from "#core/base/errors.ts";
import { repositoryAccess } from "#core/commands/backups/backup-secrets.ts";
import { resolveBackupSource } from "#core/commands/backups/backup-sources.ts";
import { chooseReaderNode } from "#core/commands/backups/due-backups.ts";
import { describeEarlierBackups, isRestorableBeforeDeployment } from "#core/commands/backups/earlier-backups.ts";
import type { IncomingSecret } from "#core/commands/checks/check-secrets.ts";
import { volumeExists } from "#core/facts/volumes/removed-volumes.ts";
import type { BackupSource } from "#core/model/volumes/volume-backup.ts";
import { answerWithin } from "../../backend/answer-within.ts";
import { requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { encryptSecrets } from "../access/secrets.ts";

/** For all volumes together. A node may have to install restic first. */
const SEARCH_TIMEOUT_MS = 60_000;
const LISTING_TIMEOUT_MS = 10_000;

export async function findEarlierBackups(
  deps: ApiDependencies,
  actor: Actor,
  stack: string,
  { volumes, secrets = [] }: EarlierBackupsRequest,
): Promise<readonly EarlierBackupsView[]> {
  const { backend, options } = deps;
  requireStackAccess(deps, actor, "stack.deploy", stack);
  // Such a token can restore a volume only after it has deployed the stack.
  if (confinementOfScopes(actor.scopes) !== undefined) return [];
  const { state } = backend.world();
  const newSecrets = encryptSecrets(backend, `deploy ${stack}`, secrets);
  const endMs = backend.nowMs() + SEARCH_TIMEOUT_MS;
  const failureByRepository = new Map<string, ListingResult>();
  const views: EarlierBackupsView[] = [];
  // One volume at a time, because a token may have only a few streams on each node.
  for (const volume of volumes.filter((one) => isRestorableBeforeDeployment(one) && !volumeExists(state, one.name))) {
    const source = resolveBackupSource(state, volume.name, repositoryAccess(volume));
    const timeout = { error: `it did not answer within ${SEARCH_TIMEOUT_MS / 1_000} s` };
    const abort = new AbortController();
    const list = (): Promise<ListingResult> => listSnapshots(deps, actor, source, { newSecrets, signal: abort.signal });
    const result =
      failureByRepository.get(source.repository) ??
      (await answerWithin(options.clock, Math.max(0, endMs - backend.nowMs()), list(), timeout));
    abort.abort();
    if ("error" in result && !isRepositoryMissing(result.error) && !isWrongPassword(result.error))
      failureByRepository.set(source.repository, result);
    views.push(...[describeEarlierBackups(backend.world().state, source, result) ?? []].flat());
  }
  const others = volumes.filter(
    ({ name }) => !volumeExists(state, name) && !views.some(({ volume }) => volume === name),
  );
  return [
    ...views,
    ...(await findEarlierClusterBackups(
      deps,
      others.map(({ name }) => name),
    )),
  ];
}

async function listSnapshots(
  { backend, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  source: BackupSource,
  options: { readonly newSecrets: readonly IncomingSecret[]; readonly signal: AbortSignal },
): Promise<ListingResult> {
  const node = chooseReaderNode(backend.world(), undefined);
  if (node === undefined) return { error: "no node answers" };
  return await nodeStreamLimits
    .during(actor, node, () => backend.earlierSnapshots(source, node.id, options))
    .then(
      (snapshots) => ({ snapshots }),
      (error: unknown) => ({ error: reasonOf(error) }),
    );
}

/** Names the new volumes that the cluster's repository has. A broken backup server must not hold up a deployment. */
async function findEarlierClusterBackups(
  { backend, options }: ApiDependencies,
  volumes: readonly string[],
): Promise<readonly EarlierBackupsView[]> {
  const backup = clusterBackupOf(backend.world().state);
  if (backup === undefined || volumes.length === 0) return [];
  const listing = backend.clusterBackups.newestSnapshots().catch(() => undefined);
  const newest = await answerWithin(options.clock, LISTING_TIMEOUT_MS, listing, undefined);
  const { deletedVolume } = backend.world().state;
  return volumes.flatMap((volume) => {
    const { id } = newest?.get(volume) ?? {};
    if (id === undefined) return [];
    const message = `the volume ${volume} is new, but ${backup.repository} has a backup of it. A deployment does not restore that`;
    const needsConsent = !deletedVolume.has(volume);
    const hint = `to get that data, deploy${needsConsent ? " with --yes" : ""}, and then run \`davit volume restore ${volume} --snapshot ${id}\`. \`davit stack restore STACK --snapshot ${id}\` brings all data of its stack`;
    return { volume, result: "found", needsConsent, message, hint } as const;
  });
}
