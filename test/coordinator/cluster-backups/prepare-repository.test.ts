// Tests what a user is told about a repository that does not open. The nodes are a stand-in with restic's messages.

import { expect, test } from "vitest";
import type { ClusterBackupClient } from "#coordinator/cluster-backups/client.ts";
import { prepareRepository } from "#coordinator/cluster-backups/prepare-repository.ts";
import type { BackupTarget } from "#coordinator/volumes/clients/repository-client.ts";
import { DavitError } from "#core/base/errors.ts";
import { describeResticFailure } from "#core/protocol/restic-output.ts";
import { refusal } from "#test/api/serving.ts";

const MISSING = "Fatal: unable to open config file: Stat: The specified key does not exist.";
const NO_KEY = "Fatal: wrong password or no key found";
const S3 = "s3:https://bucket.s3.test/folder";

/** Each listing fails with the next message, and succeeds when there is none. */
function prepare(repository: string, ...messages: string[]): Promise<void> {
  const run = async (): Promise<[]> => {
    const message = messages.shift();
    if (message === undefined) return [];
    throw new DavitError("unavailable", describeResticFailure(message));
  };
  const client = { open: async () => ({ run }), create: async () => undefined } as unknown as ClusterBackupClient;
  return prepareRepository(client, repository, { node: { name: "n1" } } as BackupTarget, []);
}

test("a new repository that restic cannot open again is blamed on the bucket's name in the host name", async () => {
  await prepare(S3, MISSING);
  expect(await refusal(prepare(S3, MISSING, NO_KEY))).toMatchObject({
    message: `restic has created ${S3}, but cannot open it`,
    hint: expect.stringContaining("s3:https://ENDPOINT/BUCKET"),
  });
});

test("an existing repository without a fitting key gets both explanations, but only in S3", async () => {
  expect((await refusal(prepare(S3, NO_KEY))).hint).toMatch(/ENDPOINT\/BUCKET.*davit init --from/);
  expect((await refusal(prepare("/mnt/backups", NO_KEY))).hint).not.toContain("BUCKET");
});

test("a repository in a newer format asks for a newer restic", async () => {
  const error = await refusal(
    prepare("/mnt/backups", "Fatal: config cannot be loaded: unsupported repository version"),
  );
  expect(error.hint).toContain("install restic 0.14 or newer");
});
