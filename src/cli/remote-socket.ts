// Finds the way to a socket on another machine, usually the coordinator's. Such a socket mostly belongs to root,
// so other users reach it through sudo, which runs once for each SSH connection.

import { DavitError, reasonOf } from "../core/model/errors.ts";
import type { Connection } from "../ssh/connection.ts";
import { dialSocket, execStream } from "../ssh/dial.ts";
import { INSTALLED_SOCKET } from "../ssh/paths.ts";
import { quoteArgv, rootArgv } from "../ssh/quote.ts";
import { scriptArgv } from "../ssh/script.ts";
import { formatTarget } from "../ssh/target.ts";
import findSocketScript from "./find-socket.sh" with { type: "text" };
import sudoSocketScript from "./sudo-socket.sh" with { type: "text" };

type Output = { readonly stdout: string; readonly stderr: string };

/** What the two scripts print if sudo has opened a socket. */
const SUDO_SOCKET_OUTPUT = /^denied\n(\/.+)\n/m;
/** Without its own name in /etc/hosts, sudo waits for the DNS. */
const SEARCH_TIMEOUT_MS = 60_000;
/** The results by given path. A socket that sudo has opened occupies one of the few sessions that sshd allows. */
const foundSockets = new WeakMap<Connection, Map<string, Promise<string>>>();

/** Returns a path that the user may open on this connection. An empty `givenPath` means the usual places. */
export async function findRemoteSocket(connection: Connection, givenPath: string): Promise<string> {
  const sockets = foundSockets.get(connection) ?? new Map<string, Promise<string>>();
  const socket = sockets.get(givenPath) ?? search(connection, givenPath);
  foundSockets.set(connection, sockets.set(givenPath, socket));
  // The result of a plain search is not kept: a socket that is missing now may need sudo later.
  const forget = (): void => void sockets.delete(givenPath);
  socket.then((path) => path.startsWith("/run/davit-sudo.") || forget(), forget);
  return await socket;
}

async function search(connection: Connection, givenPath: string): Promise<string> {
  const [login, deniedPath] = [formatTarget(connection.target), givenPath || INSTALLED_SOCKET];
  const sudo = rootArgv("sudo", scriptArgv("davit-sudo", sudoSocketScript, deniedPath));
  const argv = scriptArgv("davit-socket", findSocketScript, INSTALLED_SOCKET, givenPath, ...sudo);
  const { stdout, stderr } = await runSearch(connection, argv, givenPath).catch((cause: unknown): Output => {
    // A given path also works for a login that may only forward.
    if (givenPath !== "") return { stdout: "", stderr: "" };
    throw new DavitError("ssh_failed", `cannot look for the coordinator's socket on ${login}: ${reasonOf(cause)}`, {
      hint: "check that ssh can run a command there, or give the path of the socket: ssh://user@host/path/davit.sock",
      cause,
    });
  });
  if (stderr.includes("ssh+token://"))
    throw new DavitError("forbidden", "cannot connect to the coordinator's socket: this SSH key opens only the API", {
      hint: "write ssh+token:// instead of ssh://, and set DAVIT_TOKEN to your token",
    });
  if (stdout.trim() === "denied")
    throw new DavitError(
      "forbidden",
      `cannot open ${deniedPath} as ${login}: permission denied, and sudo failed: ${stderr.trim() || "the session has ended"}`,
      { hint: sudoHint(connection.target.user) },
    );
  const path = SUDO_SOCKET_OUTPUT.exec(stdout)?.[1] ?? (givenPath || stdout.trim());
  if (path !== "") return path;
  throw new DavitError("unavailable", `no coordinator runs on ${login}: its socket is in none of the usual places`, {
    hint: "if it is installed there as a service, run systemctl start davit. Otherwise start it with davit up, or give the path of its socket: ssh://user@host/path/davit.sock",
  });
}

/** Resolves when the command ends, or when sudo has opened a socket. It then runs until the connection closes. */
function runSearch(connection: Connection, argv: readonly string[], givenPath: string): Promise<Output> {
  const { promise, resolve, reject } = Promise.withResolvers<Output>();
  const timer = setTimeout(() => reject(new Error(`no answer in ${SEARCH_TIMEOUT_MS / 1_000} s`)), SEARCH_TIMEOUT_MS);
  const output = { stdout: "", stderr: "" };
  execStream(connection, quoteArgv(argv), "sh", (channel) => {
    channel.on("data", (chunk: Buffer) => {
      output.stdout += chunk.toString();
      if (SUDO_SOCKET_OUTPUT.test(output.stdout)) resolve(output);
    });
    channel.stderr.on("data", (chunk: Buffer) => void (output.stderr += chunk.toString()));
    // A key's forced command runs in place of the script, and may wait for the end of its input. Only sudo needs that.
    if (givenPath !== "")
      dialSocket(connection, givenPath).then(
        (stream) => (stream.resume().destroy(), channel.end()),
        () => undefined,
      );
    channel.once("close", (code?: number | null) =>
      code === undefined ? reject(new Error("the connection has ended")) : resolve(output),
    );
  }).catch(reject);
  return promise.finally(() => clearTimeout(timer));
}

export function sudoHint(user: string): string {
  return `log in as root, or allow sudo without a password. For that, run on the host: echo '${user} ALL=(ALL) NOPASSWD: ALL' | sudo tee -a /etc/sudoers.d/zz-davit`;
}
