// Connects a program on this node to a program on another node, such as rsync to its server. The data goes over a
// direct SSH connection with a one-time key, or through the coordinator. The key allows no shell and no forwarding,
// only access to two named pipes.

import { closeSync, constants, openSync } from "node:fs";
import { chmod, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { reasonOf } from "#core/base/errors.ts";
import type { PeerListener, PeerRoute } from "#core/protocol/peer-route.ts";
import { authorizeKeys, SSH_USER } from "./one-time-keys.ts";
import { type OperationContext, PeerConnectionError } from "./operation.ts";
import bridgeScript from "./pipe-bridge.sh" with { type: "text" };
import { runProgramOrThrow, type ProgramOptions, type ProgramResult, runProgram } from "./program.ts";

const CONNECT_POLL_MS = 20;
const PROGRESS_BYTE = Uint8Array.of(10);

/** AES is preferred to OpenSSH's default cipher, because most processors accelerate it. */
const SSH_OPTIONS = [
  "BatchMode=yes",
  "IdentitiesOnly=yes",
  "StrictHostKeyChecking=yes",
  "HostKeyAlias=peer",
  "CheckHostIP=no",
  "UpdateHostKeys=no",
  "ConnectTimeout=5",
  "ServerAliveInterval=5",
  "ServerAliveCountMax=6",
  "LogLevel=INFO",
  "Ciphers=^aes128-gcm@openssh.com",
  "KexAlgorithms=^curve25519-sha256",
];

/**
 * Calls `use` with a command line whose standard input and output lead to the peer, for `rsync --rsh` or restic's
 * `sftp.command`. The command can run once, and ignores further arguments. `use` must reject if its program fails.
 */
export async function withPeerCommand<Result>(
  context: OperationContext,
  route: PeerRoute,
  use: (command: string) => Promise<Result>,
): Promise<Result> {
  const folder = await createPipeFolder(context);
  try {
    return route.kind === "direct" ? await overSsh(folder, route, use) : await overRelay(context, folder, use);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

async function overSsh<Result>(
  folder: string,
  { host, port, hostKey, privateKey }: Extract<PeerRoute, { kind: "direct" }>,
  use: (command: string) => Promise<Result>,
): Promise<Result> {
  await writeFile(`${folder}/key`, privateKey, { mode: 0o600 });
  await writeFile(`${folder}/known_hosts`, `peer ${hostKey}\n`);
  const options = [...SSH_OPTIONS, `UserKnownHostsFile=${folder}/known_hosts`].map((option) => `-o ${option}`);
  const login = `-i ${folder}/key -p ${port} -l ${SSH_USER} -- ${host}`;
  try {
    return await use(`ssh -F none -T -E ${folder}/log ${options.join(" ")} ${login} davit`);
  } catch (error) {
    // The log file has only ssh's own errors, so a line in it means that the connection failed, not the program.
    const log = await readFile(`${folder}/log`, "utf8").catch(() => undefined);
    const reason =
      log?.trim().split("\n").at(-1) ??
      (/\bssh\b.*(No such file|not found)/.test(reasonOf(error)) && "ssh is not installed");
    throw reason ? new PeerConnectionError(`the connection to ${host} failed: ${reason}`, error) : error;
  }
}

async function overRelay<Result>(
  { input, output, signal }: OperationContext,
  folder: string,
  use: (command: string) => Promise<Result>,
): Promise<Result> {
  const bridgeCommand = await createPipes(folder);
  const finished = new AbortController();
  const options = { signal: AbortSignal.any([signal, finished.signal]) };
  const relays = Promise.allSettled([
    runProgram(["cat", `${folder}/in`], { ...options, output }),
    runProgram(["dd", "bs=64K", `of=${folder}/out`], { ...options, input }),
  ]);
  try {
    return await use(bridgeCommand);
  } finally {
    finished.abort();
    await relays;
  }
}

/**
 * Runs a program whose standard input and output are connected to the peer. On a direct connection, it first waits for
 * the peer. It then sends `PROGRESS_BYTE` to the coordinator twice: when the key is authorized, and when the peer has
 * connected.
 */
export async function servePeer(
  context: OperationContext,
  listener: PeerListener,
  argv: readonly string[],
  options: Omit<ProgramOptions, "input" | "output"> = {},
): Promise<ProgramResult> {
  const { input, output, signal } = context;
  if (listener.kind === "relay") return await runProgram(argv, { signal, ...options, input, output });
  const folder = await createPipeFolder(context);
  const descriptors: number[] = [];
  try {
    const bridgeCommand = await createPipes(folder);
    const revoke = await authorizeKeys([listener.publicKey], `exec ${bridgeCommand}`).catch((error: unknown) => {
      throw new PeerConnectionError(`cannot authorize a one-time SSH key: ${reasonOf(error)}`, error);
    });
    await output(PROGRESS_BYTE);
    const pipes = await waitForPeer(context, folder).catch(async (error: unknown) => {
      await revoke();
      throw error;
    });
    descriptors.push(pipes.input, pipes.output);
    const [result] = await Promise.all([
      runProgram(argv, { signal, ...options, ...pipes }),
      revoke(),
      output(PROGRESS_BYTE),
    ]);
    return result;
  } finally {
    for (const descriptor of descriptors) closeSync(descriptor);
    await rm(folder, { recursive: true, force: true });
  }
}

/** Creates a folder on tmpfs that the agent's group, and thus the SSH user, can enter. */
async function createPipeFolder({ runtimeDir }: OperationContext): Promise<string> {
  await mkdir(`${runtimeDir}/pipes`, { recursive: true });
  await chmod(`${runtimeDir}/pipes`, 0o710);
  const folder = await mkdtemp(`${runtimeDir}/pipes/pipe-`);
  await chmod(folder, 0o710);
  return folder;
}

/** Creates the named pipes `in` and `out`. Returns the command that connects its standard input and output to them. */
async function createPipes(folder: string): Promise<string> {
  await runProgramOrThrow("cannot create named pipes", ["mkfifo", "--mode=660", `${folder}/in`, `${folder}/out`]);
  const script = `${folder}/bridge.sh`;
  await writeFile(script, bridgeScript);
  await chmod(script, 0o640);
  return `sh ${script}`;
}

/** Opens the pipes once the peer has opened them. It polls, because a blocking `open` could not be aborted. */
async function waitForPeer(
  { clock, signal }: OperationContext,
  folder: string,
): Promise<{ readonly input: number; readonly output: number }> {
  const { O_RDONLY, O_WRONLY, O_NONBLOCK } = constants;
  const tempFds = [openSync(`${folder}/in`, O_RDONLY | O_NONBLOCK)];
  try {
    while (tempFds.length === 1) {
      await clock.sleep(CONNECT_POLL_MS);
      signal.throwIfAborted();
      // A non-blocking open for writing fails with ENXIO until the peer has opened the pipe for reading.
      try {
        tempFds.push(openSync(`${folder}/out`, O_WRONLY | O_NONBLOCK));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ENXIO") throw error;
      }
    }
    // Open each pipe for reading and writing first. Then the two blocking opens below return at once, even if the peer
    // has just disconnected.
    tempFds.push(openSync(`${folder}/in`, "r+"), openSync(`${folder}/out`, "r+"));
    return { input: openSync(`${folder}/in`, O_RDONLY), output: openSync(`${folder}/out`, O_WRONLY) };
  } finally {
    for (const descriptor of tempFds) closeSync(descriptor);
  }
}
