// Defines `davit backup`. With a file, it saves a consistent snapshot of the running coordinator's data, from which a new
// coordinator can start. Without one, it backs up the whole cluster: see backup-cluster.ts.

import { statSync } from "node:fs";
import { resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import { type Danger, DavitError } from "#core/base/errors.ts";
import type { BackupManifest } from "#core/model/cluster/backup.ts";
import { Consent, YES_FLAG } from "../../base/consent.ts";
import { type CliContext, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { booleanFlag, repeatableFlag, stringFlag } from "../../base/flags.ts";
import { KEY_FILE_FLAG } from "../../operations/volumes/repository-login.ts";
import type { ClusterBackupFlags } from "./backup-cluster.ts";
import { throwIfExists, verifyBackup, saveFile } from "./backup-file.ts";

export const backup = buildCommand<ClusterBackupFlags, [string?], CliContext>({
  docs: {
    brief: "back up the whole cluster, now and every night",
    fullDescription:
      "With --to, davit backs up the data of all stacks, their stored images, and the cluster's settings and secrets, now and from then on. davit init --from brings all of it back on new hosts. The keys for S3 come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without arguments, it makes such a backup now. With FILE, it saves only the coordinator's state and keys, without any data, as a tar.gz archive. Whoever has that file controls the cluster. See davit help backup.",
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        {
          brief: "file for the coordinator's state; - writes to standard output",
          parse: String,
          placeholder: "FILE",
          optional: true,
        },
      ],
    },
    flags: {
      to: stringFlag(
        "REPOSITORY",
        "where the backups go: sftp:USER@HOST:/PATH, s3:https://HOST/BUCKET, NODE:/PATH or /PATH",
      ),
      keyFile: KEY_FILE_FLAG,
      include: repeatableFlag("NAME", "also back up this volume, folder or stack"),
      exclude: repeatableFlag("NAME", "leave out this volume, folder or stack; a rebuild starts it empty"),
      schedule: stringFlag("CRON", "when to back up, in UTC (default: 0 3 * * *)"),
      off: booleanFlag("end the backups; the repository keeps those that it has"),
      force: booleanFlag("replace FILE; or go on after another cluster's backups, and accept that data has shrunk"),
      yes: YES_FLAG,
      json: JSON_FLAG,
    },
    aliases: { y: "yes" },
  },
  func: runBackup,
});

async function runBackup(this: CliContext, flags: ClusterBackupFlags, file?: string): Promise<void> {
  const { force, json } = flags;
  const { backUpCluster, changesSetting } = await import("./backup-cluster.ts");
  if (file === undefined) return await backUpCluster(this, flags);
  if (changesSetting(flags) || flags.off)
    throw new DavitError("invalid_input", "a file gets only the coordinator's state, so it takes no setting", {
      hint: `leave out ${file}`,
    });
  if (file === "-") return await writeBackupToStdout(this);
  const path = resolve(this.cwd, file);
  if (!force) throwIfExists(path);
  await new Consent(this, flags).require(fileNameDangers(file));
  const bytes = await (await this.client()).backup();
  const manifest = await verifyBackup(bytes);
  saveFile(path, bytes, force);
  if ((statSync(path).mode & 0o077) !== 0)
    printInfo(this, `warning: other users can read ${file}, because its file system does not support permissions`);
  if (json) printJson(this, { file: path, sizeBytes: bytes.length, ...manifest });
  else printResult(this, `wrote ${file}: ${describeBackup(manifest, bytes.length)}`);
  printInfo(
    this,
    `note: the file ${file} has the keys to the cluster, and none of its data. To back up the data, run \`davit backup\` without a file`,
  );
}

/** A plain word, as in `davit backup now` or `davit backup shop`, is hardly meant as a file. */
function fileNameDangers(file: string): readonly Danger[] {
  if (/[./]/.test(file)) return [];
  const message = `this would write the keys to the cluster into a file named ${file}, and back up no data`;
  const hint = `to back up the data, run \`davit backup\` without an argument. To write that file, name it ./${file}`;
  return [{ kind: "keys_instead_of_data", subject: file, message, hint }];
}

async function writeBackupToStdout(context: CliContext): Promise<void> {
  if (context.writeStdoutBytes === undefined)
    throw new DavitError("invalid_input", "cannot write the backup to a terminal", {
      hint: "name a file, or redirect the output",
    });
  const bytes = await (await context.client()).backup();
  const manifest = await verifyBackup(bytes);
  await context.writeStdoutBytes(bytes);
  printInfo(context, `wrote ${describeBackup(manifest, bytes.length)}`);
}

function describeBackup({ clusterId, revision, davitVersion }: BackupManifest, sizeBytes: number): string {
  const size = `${Math.max(1, Math.round(sizeBytes / 1_000))} kB`;
  return `${size}, cluster ${clusterId}, revision ${revision}, davit ${davitVersion}`;
}
