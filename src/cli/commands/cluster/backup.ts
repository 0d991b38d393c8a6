// Defines `davit backup FILE`, which saves a consistent snapshot of the running coordinator's data. A new coordinator
// can start from it.

import { statSync } from "node:fs";
import { resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import type { BackupManifest } from "#core/model/cluster/backup.ts";
import { type CliContext, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { throwIfExists, verifyBackup, saveFile } from "./backup-file.ts";

type Flags = { readonly force: boolean; readonly json: boolean };

export const backup = buildCommand<Flags, [string], CliContext>({
  docs: {
    brief: "back up the coordinator's state, including its keys",
    fullDescription:
      "Backs up the coordinator's state, including its keys, to a tar.gz archive. The coordinator keeps running. Whoever has this file controls the cluster: protect it like root's SSH key. It does not contain the data of volumes. davit help backup describes how to restore it.",
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [{ brief: "file to write; - writes to standard output", parse: String, placeholder: "FILE" }],
    },
    flags: {
      force: booleanFlag("replace the file if it exists"),
      json: JSON_FLAG,
    },
  },
  func: runBackup,
});

async function runBackup(this: CliContext, { force, json }: Flags, file: string): Promise<void> {
  if (file === "-") return await writeBackupToStdout(this);
  const path = resolve(this.cwd, file);
  if (!force) throwIfExists(path);
  const bytes = await (await this.client()).backup();
  const manifest = await verifyBackup(bytes);
  saveFile(path, bytes, force);
  if ((statSync(path).mode & 0o077) !== 0)
    printInfo(this, `warning: other users can read ${file}, because its file system does not support permissions`);
  if (json) printJson(this, { file: path, sizeBytes: bytes.length, ...manifest });
  else printResult(this, `wrote ${file}: ${describeBackup(manifest, bytes.length)}`);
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
