// Ends a run of the cluster's backup: saves the stored images that the repository lacks, writes the index, and only then
// removes what no remaining index needs.

import type { RunStep } from "#api/backend/cluster-backups.ts";
import { clusterBackupOf, entriesOf, snapshotsOf } from "#core/backups/cluster/entries.ts";
import {
  expiredSnapshots,
  IMAGE_LABEL,
  INDEX_LABEL,
  indexTags,
  newestIndex,
  writerIdOf,
} from "#core/backups/cluster/repository.ts";
import { inheritedSnapshots } from "#core/backups/cluster/update-marks.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { imagesToSave } from "#core/commands/backups/cluster-run-plan.ts";
import { prepareIndex, type RunRef } from "#core/commands/backups/cluster-run-results.ts";
import { expireUpdateBackups, updateSnapshotsOf } from "#core/commands/backups/update-backups.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { ClusterBackup, ListedSnapshot, SavedImage } from "#core/model/cluster/cluster-backup.ts";
import { blobsOf, shortReference, type StoredImage } from "#core/model/services/image.ts";
import type { BlobStore } from "#images/blob-store.ts";
import type { ByteStream } from "#images/streams.ts";
import type { ControllerContext } from "../controllers/controller.ts";
import type { BackupTarget } from "../volumes/clients/repository-client.ts";
import type { ClusterBackupClient } from "./client.ts";

export type IndexInput = {
  readonly client: ClusterBackupClient;
  readonly queue: ControllerContext["queue"];
  readonly blobs: Pick<BlobStore, "read" | "hasLayersOf">;
  /** Returns the coordinator's present state, encrypted with the recovery key. */
  readonly encryptedState: () => Promise<Uint8Array>;
  readonly run: RunRef;
  readonly targetOf: (label: string) => BackupTarget;
  /** Lists the repository. Rejects if this cluster must not write there. */
  readonly list: () => Promise<readonly ListedSnapshot[]>;
  readonly onStep: (step: RunStep) => void;
  /** Returns the snapshots of updates that no record names yet, or undefined while some are being written. */
  readonly unrecordedSnapshots: () => readonly string[] | undefined;
  readonly nowMs: () => number;
};

/** Returns the warnings. */
export async function writeIndex(input: IndexInput): Promise<readonly string[]> {
  const { client, queue, run, targetOf, list, onStep } = input;
  const listing = await list();
  const existing = new Set(listing.map(({ id }) => id));
  const { images, warnings } = await saveImages(input, existing);
  onStep({ stepKind: "settings", step: "settings and secrets" });
  await queue.commit(prepareIndex(run, images, existing));
  const state = await input.encryptedState();
  const backup = backupOfRun(input);
  const snapshots = [...entriesOf(backup).flatMap(snapshotsOf), ...images.map(({ snapshot }) => snapshot)];
  const writerId = writerIdOf(clusterOf(queue.state));
  const tags = indexTags(listing, { writerId, runId: run.id, snapshots });
  const index = await client.store(targetOf(INDEX_LABEL), tags, streamOf(state));
  const after = await list();
  if (newestIndex(after)?.id !== index)
    throw new DavitError("unavailable", "the repository does not list the new index");
  await queue.commit(expireUpdateBackups(input.nowMs()));
  const unrecorded = input.unrecordedSnapshots();
  // The next run removes them.
  const ofUpdates = [...updateSnapshotsOf(queue.state), ...inheritedSnapshots(after, writerId)];
  const expired = unrecorded === undefined ? [] : expiredSnapshots(after, [...unrecorded, ...ofUpdates]);
  if (expired.length === 0) return warnings;
  onStep({ stepKind: "removal", step: "the removal of old backups" });
  try {
    await (await client.open(targetOf(INDEX_LABEL))).run("removeSnapshots", { snapshots: expired });
    return warnings;
  } catch (error) {
    // A restore holds a lock, and that of a killed restic lasts half an hour. The next run removes them.
    return reasonOf(error).includes("locked")
      ? warnings
      : [...warnings, `old backups were not removed: ${reasonOf(error)}`];
  }
}

/** The state in an index must have the run that its tags name. */
function backupOfRun({ queue, run }: IndexInput): ClusterBackup {
  const backup = clusterBackupOf(queue.state);
  if (backup?.run?.id === run.id && backup.repository === run.repository) return backup;
  throw new DavitError("conflict", "another backup has taken its place");
}

async function saveImages(
  input: IndexInput,
  existing: ReadonlySet<string>,
): Promise<{ readonly images: readonly SavedImage[]; readonly warnings: readonly string[] }> {
  const { client, queue, blobs, targetOf, onStep } = input;
  const backup = backupOfRun(input);
  const [images, warnings]: [SavedImage[], string[]] = [[], []];
  for (const image of imagesToSave(queue.state, backup)) {
    const { reference } = image;
    const saved = backup.images.find((one) => one.reference === reference && existing.has(one.snapshot));
    if (saved !== undefined) images.push(saved);
    else if (blobs.hasLayersOf(image)) {
      onStep({ stepKind: "image", step: `the image ${shortReference(reference)}` });
      images.push({ reference, snapshot: await client.store(targetOf(IMAGE_LABEL), [], blobStreamOf(blobs, image)) });
    } else
      warnings.push(
        `the coordinator lacks the image ${shortReference(reference)}: deploy its stack again, with --build`,
      );
  }
  return { images, warnings };
}

async function* blobStreamOf(blobs: IndexInput["blobs"], image: StoredImage): ByteStream {
  for (const blob of blobsOf(image)) yield* blobs.read(blob);
}

export async function* streamOf(bytes: Uint8Array): ByteStream {
  yield bytes;
}
