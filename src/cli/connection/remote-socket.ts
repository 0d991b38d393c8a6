// Finds the way to a socket on another machine, usually the coordinator's. Such a socket mostly belongs to root,
// so other users reach it through sudo, which runs once for each SSH connection.

import type { Writable } from "node:stream";
import { NoCoordinatorError } from "#client/response-errors.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { INSTALLED_SOCKET } from "#ssh/base/paths.ts";
import { rootArgv } from "#ssh/base/quote.ts";
import { scriptArgv } from "#ssh/base/script.ts";
import { formatTarget } from "#ssh/base/target.ts";
import { type Connection, withoutKeepAlives } from "#ssh/connection/connection.ts";
import { dialSocket, runUntilClosed } from "#ssh/connection/dial.ts";
import findSocketScript from "./find-socket.sh" with { type: "text" };
import sudoSocketScript from "./sudo-socket.sh" with { type: "text" };

type FoundSocket = { readonly path: string; readonly usesSudo: boolean };

/** What the two scripts print if sudo has opened a socket. */
const SUDO_SOCKET_OUTPUT = /^denied\n(\/.+)\n/m;
/** The last search, by the path that sudo would open. Each sudo occupies one of the few sessions that sshd allows. */
const lastSearches = new WeakMap<Connection, Map<string, Promise<FoundSocket | undefined>>>();

/** Returns a path that the user may open on this connection. An empty `givenPath` means the usual places. */
export async function findRemoteSocket(connection: Connection, givenPath: string): Promise<string> {
  const deniedPath = givenPath || INSTALLED_SOCKET;
  const searches = lastSearches.get(connection) ?? new Map<string, Promise<FoundSocket | undefined>>();
  // The result of a plain search is not used again: a socket that is missing now may need sudo later.
  const found = Promise.resolve(searches.get(deniedPath)).then((last) =>
    last?.usesSudo === true ? last : search(connection, givenPath, deniedPath),
  );
  const settled = found.catch(() => undefined);
  lastSearches.set(connection, searches.set(deniedPath, settled));
  return (await found).path;
}

async function search(connection: Connection, givenPath: string, deniedPath: string): Promise<FoundSocket> {
  const login = formatTarget(connection.target);
  const sudo = rootArgv("sudo", scriptArgv("davit-sudo", sudoSocketScript, deniedPath));
  const argv = scriptArgv("davit-socket", findSocketScript, INSTALLED_SOCKET, givenPath, ...sudo);
  const started = runUntilClosed(connection, argv, {
    readyOutput: SUDO_SOCKET_OUTPUT,
    onOpen: (input) => endInputIfSocketOpens(connection, givenPath, input),
  });
  const { stdout, stderr } = await withoutKeepAlives(connection, started).catch((cause: unknown) => {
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
  const sudoPath = SUDO_SOCKET_OUTPUT.exec(stdout)?.[1];
  const path = sudoPath ?? (givenPath || stdout.trim());
  if (path !== "") return { path, usesSudo: sudoPath !== undefined };
  throw new NoCoordinatorError(
    "unavailable",
    `no coordinator runs on ${login}: its socket is in none of the usual places`,
    {
      hint: "if it is installed there as a service, run `systemctl start davit`. Otherwise start it with `davit up`, or give the path of its socket: ssh://user@host/path/davit.sock",
    },
  );
}

/** A key's forced command runs in place of the script, and may wait for the end of its input. Only sudo needs that open. */
function endInputIfSocketOpens(connection: Connection, givenPath: string, input: Writable): void {
  if (givenPath === "") return;
  dialSocket(connection, givenPath).then(
    (stream) => (stream.resume().destroy(), input.end()),
    () => undefined,
  );
}

export function sudoHint(user: string): string {
  return `log in as root, or allow sudo without a password. For that, run on the host: \`echo '${user} ALL=(ALL) NOPASSWD: ALL' | sudo tee -a /etc/sudoers.d/zz-davit\``;
}
