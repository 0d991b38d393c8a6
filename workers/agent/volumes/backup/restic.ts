// Runs restic on one repository. restic gets passwords and keys from its environment or from files in memory, so
// they never appear in a process list.

import { isUtf8 } from "node:buffer";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { SSH_KEY_VARIABLE } from "#core/model/volumes/volume-backup.ts";
import type { RepositoryAccess } from "#core/protocol/backup-calls.ts";
import { describeResticFailure, isResticAtLeast, takesNoWrites } from "#core/protocol/restic-output.ts";
import type { BackupOperationDeps, RunOptions, RunResult } from "./backup-host.ts";
import connectSftpScript from "./connect-sftp.sh" with { type: "text" };
import withHostNameScript from "./with-host-name.sh" with { type: "text" };
import withPasswordScript from "./with-password.sh" with { type: "text" };

/** A host that is not a node yet has only this. */
export type ResticHost = Pick<BackupOperationDeps, "stateDir" | "runtimeDir" | "run" | "nodeId">;

export type Restic<Host extends ResticHost = BackupOperationDeps> = {
  readonly host: Host;
  readonly access: RepositoryAccess;
  /** The volume's working directory, which is kept between runs. */
  readonly workDir: string;
  /** A folder in memory, which is deleted after the operation. */
  readonly secretsDir: string;
  readonly signal: AbortSignal;
  readonly run: (args: readonly string[], options?: RunOptions) => Promise<RunResult>;
  /**
   * Like `run`, but returns only the standard output. Rejects with restic's error message if the exit code is not 0.
   */
  readonly runOrThrow: (args: readonly string[]) => Promise<string>;
  /** Like `run`, but gives up early on a server that does not answer. restic would retry for 15 minutes. */
  readonly runWithRetryLimit: (args: readonly string[]) => Promise<RunResult>;
  /** For example, 15 checks that the installed restic has version 0.15 or newer. */
  readonly isMinorVersionAtLeast: (minor: number) => Promise<boolean>;
};

export type ResticSession = {
  readonly access: RepositoryAccess;
  readonly signal: AbortSignal;
  /** For a repository on another node: the command whose standard input and output reach its SFTP server. */
  readonly peerCommand?: string | undefined;
};

/** Calls `action`, and then deletes the files with secrets. */
export async function withRestic<Result, Host extends ResticHost>(
  host: Host,
  session: ResticSession,
  action: (restic: Restic<Host>) => Promise<Result>,
): Promise<Result> {
  const { access, signal } = session;
  const workDir = join(host.stateDir, "backups", access.volumeId);
  await mkdir(workDir, { recursive: true, mode: 0o700 });
  const secretsDir = await createSecretsDir(host);
  try {
    const { wrapperArgv, env } = await provideSecrets(access, secretsDir);
    const common = [
      ...ownHostNameArgv(host),
      ...wrapperArgv,
      "restic",
      "--cache-dir",
      cacheDirOf(host),
      "--cleanup-cache",
    ];
    // restic joins the repository's ID to the path of its cache without a check, so a forged ID could name any folder.
    const argv = [
      ...common,
      ...(access.isUntrusted === true ? ["--no-cache"] : []),
      ...(await repositoryArgs(host, session, secretsDir)),
    ];
    const run: Restic["run"] = (args, options) =>
      host.run([...argv, ...args], { signal, ...options, env: { ...env, ...options?.env } });
    const runOrThrow: Restic["runOrThrow"] = async (args) => {
      const result = await run(args);
      if (result.exitCode !== 0) throw resticError(result);
      return result.stdout;
    };
    const runWithRetryLimit: Restic["runWithRetryLimit"] = (args) =>
      host.run([...argv, ...args], { env, ...abortAfterRetries(signal) });
    const isMinorVersionAtLeast = async (minor: number): Promise<boolean> =>
      isResticAtLeast((await host.run(["restic", "version"], { signal })).stdout, minor);
    return await action({
      host,
      access,
      workDir,
      secretsDir,
      signal,
      run,
      runOrThrow,
      runWithRetryLimit,
      isMinorVersionAtLeast,
    });
  } finally {
    await rm(secretsDir, { recursive: true, force: true });
  }
}

export function cacheDirOf({ stateDir }: ResticHost): string {
  return join(stateDir, "restic");
}

/** A host name has at most 64 characters. Its start tells a user whose lock it is. */
function ownHostNameArgv({ nodeId }: ResticHost): readonly string[] {
  if (nodeId === undefined) return [];
  const name = `${hostname().slice(0, 30)}-${nodeId}`.slice(0, 64);
  return ["unshare", "--uts", "sh", "-c", withHostNameScript, "davit-restic", name];
}

/** The number of retries at which `runWithRetryLimit` gives up. restic takes about half a minute to reach it. */
const MAX_RETRIES = 5;

function abortAfterRetries(signal: AbortSignal): Pick<RunOptions, "signal" | "onErrorLine"> {
  const abort = new AbortController();
  let retries = 0;
  return {
    signal: AbortSignal.any([signal, abort.signal]),
    onErrorLine: (line) => {
      const reason = /returned error, retrying after \S+ (.*)/.exec(line)?.[1];
      if (reason !== undefined && ++retries >= MAX_RETRIES)
        abort.abort(new DavitError("unavailable", `cannot read the repository: ${reason}`));
    },
  };
}

export function resticError({ exitCode, stderrTail }: RunResult): DavitError {
  return new DavitError("unavailable", describeResticFailure(stderrTail) || `restic exited with code ${exitCode}`, {
    kind: takesNoWrites(stderrTail) ? "repository_takes_no_writes" : undefined,
  });
}

/** Creates a temporary folder for secrets, and deletes such folders of earlier agent processes. */
async function createSecretsDir({ runtimeDir }: ResticHost): Promise<string> {
  const parent = join(runtimeDir, "backup-secrets");
  const prefix = `${process.pid}-`;
  await mkdir(parent, { recursive: true, mode: 0o700 });
  for (const name of await readdir(parent))
    if (!name.startsWith(prefix)) await rm(join(parent, name), { recursive: true, force: true });
  return await mkdtemp(join(parent, prefix));
}

async function provideSecrets(
  { secrets }: RepositoryAccess,
  secretsDir: string,
): Promise<{ readonly wrapperArgv: readonly string[]; readonly env: Readonly<Record<string, string>> }> {
  const env: Record<string, string> = { RESTIC_PROGRESS_FPS: "0.1" };
  let wrapperArgv: readonly string[] = [];
  for (const [variable, encoded] of Object.entries(secrets)) {
    const value = Buffer.from(encoded, "base64");
    if (variable === SSH_KEY_VARIABLE)
      await writeFile(join(secretsDir, "key"), `${value.toString()}\n`, { mode: 0o600 });
    else if (variable === "RESTIC_PASSWORD" && !isUtf8(value)) {
      await writeFile(join(secretsDir, "password"), value, { mode: 0o600 });
      wrapperArgv = ["sh", "-c", withPasswordScript, "davit-restic", join(secretsDir, "password")];
    } else env[variable] = value.toString();
  }
  return { wrapperArgv, env };
}

async function repositoryArgs(
  host: ResticHost,
  session: ResticSession,
  secretsDir: string,
): Promise<readonly string[]> {
  const { location, secrets } = session.access;
  if (location.kind === "direct") return ["--repo", location.url];
  const repository = ["--repo", `sftp:davit:${location.path}`, "-o"];
  if (location.kind === "peer") return [...repository, `sftp.command=${session.peerCommand ?? ""}`];
  const keyFile = SSH_KEY_VARIABLE in secrets ? join(secretsDir, "key") : undefined;
  const script = join(secretsDir, "connect.sh");
  await writeFile(script, connectSftpScript);
  const answered = join(host.runtimeDir, `sftp-answered-${location.host}-${location.port}`);
  return [...repository, `sftp.command=${["sh", script, answered, ...sshArgv(host, location, keyFile)].join(" ")}`];
}

/** The server's host key is trusted on first use and must match from then on. Without a key, ssh uses root's. */
function sshArgv(
  { stateDir }: ResticHost,
  { host, user, port }: Extract<RepositoryAccess["location"], { kind: "sftp" }>,
  keyFile: string | undefined,
): readonly string[] {
  const options = [
    "IdentitiesOnly=yes",
    "BatchMode=yes",
    "StrictHostKeyChecking=accept-new",
    "ConnectTimeout=30",
    "ServerAliveInterval=30",
    `UserKnownHostsFile=${stateDir}/backups/known_hosts`,
  ].flatMap((option) => ["-o", option]);
  return [
    "ssh",
    "-F",
    "none",
    ...(keyFile === undefined ? [] : ["-i", keyFile]),
    ...options,
    "-p",
    `${port}`,
    "-l",
    user,
    host,
    "-s",
    "sftp",
  ];
}
