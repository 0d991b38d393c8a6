// Fetches the newest backup of a cluster onto the first host of `davit init --from`, and makes it that coordinator's
// state. The host runs restic, because this machine may have neither restic nor a way to the repository.

import type { RebuildView, RepositoryLogin } from "#contract/cluster/backups.ts";
import { accessError, loginVariables } from "#core/backups/cluster/login.ts";
import { INDEX_LABEL } from "#core/backups/cluster/repository.ts";
import { isRepositoryMissing, isWrongPassword } from "#core/backups/volume-backups.ts";
import { DavitError } from "#core/base/errors.ts";
import { invariant } from "#core/base/invariant.ts";
import { CLUSTER_FOLDER } from "#core/model/cluster/cluster-backup.ts";
import { parseRepository } from "#core/model/volumes/backup-repository.ts";
import { locationIn } from "#core/protocol/backup-calls.ts";
import type { ExecResult } from "#ports/host-shell.ts";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { installRestic } from "#ssh/install/restic.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import type { OpenHost } from "./inspect.ts";

/** In memory, and encrypted with the recovery key. */
const INDEX_FILE = "/run/davit-index";
const TIMEOUT_MS = 900_000;

export type BackupSource = { readonly repository: string; readonly login: RepositoryLogin };
export type FetchedBackup = { readonly recoveryKey: string; readonly view: RebuildView };

type Keys = { readonly recoveryKey: string; readonly password: string };

export async function readRecoveryKey(context: CliContext): Promise<Keys> {
  const key = context.env["DAVIT_RECOVERY_KEY"] ?? (await context.prompt("Recovery key: ", { hidden: true }));
  if (key !== undefined) return { recoveryKey: key, password: (await context.restorer()).repositoryPassword(key) };
  throw new DavitError("invalid_input", "cannot ask for the recovery key: there is no terminal", {
    hint: "set DAVIT_RECOVERY_KEY",
  });
}

/** The host must have davit's binary. It gets restic, and nothing else changes. */
export async function fetchBackup(
  context: CliContext,
  host: OpenHost,
  { repository, login }: BackupSource,
  { recoveryKey, password }: Keys,
): Promise<FetchedBackup> {
  const { shell, target } = host;
  const place = parseRepository(repository);
  invariant(place !== undefined, "the repository has been checked");
  printInfo(context, `${target}  reading the backup …`);
  await installRestic(shell, target, true);
  const secrets = { ...loginVariables(login), RESTIC_PASSWORD: btoa(password) };
  const access = { volumeId: "index", label: INDEX_LABEL, location: locationIn(place, CLUSTER_FOLDER, true), secrets };
  const stdin = JSON.stringify({ access, file: INDEX_FILE });
  const { exitCode, stderr } = await shell.exec([AGENT_BINARY, "index-helper"], {
    root: true,
    stdin,
    timeoutMs: TIMEOUT_MS,
  });
  if (exitCode !== 0) throw unreadableError(repository, target, stderr.trim());
  const { stdout } = await runStep(host, "preview", recoveryKey);
  return { recoveryKey, view: JSON.parse(stdout) as RebuildView };
}

/** Replaces the state of the host's new coordinator. */
export async function installBackup(
  context: CliContext,
  host: OpenHost,
  { recoveryKey }: FetchedBackup,
): Promise<void> {
  const { stderr } = await runStep(host, "install", recoveryKey);
  for (const line of stderr.split("\n").filter((one) => one.startsWith("skipped")))
    printInfo(context, `warning: ${line}`);
  await host.shell.exec(["rm", "-f", INDEX_FILE], { root: true });
  printInfo(context, `${host.target}  coordinator: it has the settings and secrets of the backup`);
}

async function runStep(
  { shell, target }: OpenHost,
  step: "preview" | "install",
  recoveryKey: string,
): Promise<ExecResult> {
  const argv = [AGENT_BINARY, "restore", INDEX_FILE, `--rebuild=${step}`];
  const result = await shell.exec(argv, { root: true, stdin: recoveryKey, timeoutMs: TIMEOUT_MS });
  if (result.exitCode === 0) return result;
  throw new DavitError("bootstrap_failed", `cannot use the backup on ${target}`, {
    details: [{ message: result.stderr.trim() || `davit ended with code ${result.exitCode}` }],
    hint: "solve the problem, then run the same command again",
  });
}

function unreadableError(repository: string, target: string, reason: string): DavitError {
  if (isWrongPassword(reason))
    return new DavitError("invalid_input", `this recovery key does not open the backups in ${repository}`, {
      hint: "use the key that `davit recovery-key` printed in the cluster that made them",
    });
  if (isRepositoryMissing(reason))
    return new DavitError("not_found", `${repository} has no backup of a whole cluster`, {
      hint: `name the place that \`davit backup --to\` was given: it has a folder ${CLUSTER_FOLDER}. For the backups of single volumes, see \`davit help volume-backups\``,
    });
  return accessError(repository, target, reason);
}
