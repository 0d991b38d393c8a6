// Finds the way to a socket on another machine, usually the coordinator's. Such a socket mostly belongs to root,
// so other users reach it through sudo, which runs once for each SSH connection.

import { DavitError, reasonOf } from "../core/model/errors.ts";
import type { Connection } from "../ssh/connection.ts";
import { runUntilClosed } from "../ssh/dial.ts";
import { SshHostShell } from "../ssh/host-shell.ts";
import { INSTALLED_SOCKET } from "../ssh/paths.ts";
import { rootArgv } from "../ssh/quote.ts";
import { scriptArgv } from "../ssh/script.ts";
import { formatTarget } from "../ssh/target.ts";
import findSocketScript from "./find-socket.sh" with { type: "text" };
import sudoSocketScript from "./sudo-socket.sh" with { type: "text" };

/** Returns a path that the user may open on this connection. An empty `givenPath` means the usual places. */
export async function findRemoteSocket(connection: Connection, givenPath: string): Promise<string> {
  const shell = new SshHostShell(connection, { rootAccess: "is-root" });
  const search = shell.exec(scriptArgv("davit-socket", findSocketScript, INSTALLED_SOCKET, givenPath));
  // A given path also works for a login that may only forward.
  const { stdout, stderr } = await (givenPath === "" ? search : search.catch(() => ({ stdout: "", stderr: "" })));
  if (stderr.includes("ssh+token://"))
    throw new DavitError("forbidden", "cannot connect to the coordinator's socket: this SSH key opens only the API", {
      hint: "write ssh+token:// instead of ssh://, and set DAVIT_TOKEN to your token",
    });
  if (stdout.trim() === "denied") return await openWithSudo(connection, givenPath || INSTALLED_SOCKET);
  const path = givenPath || stdout.trim();
  if (path !== "") return path;
  throw new DavitError(
    "unavailable",
    `no coordinator runs on ${shell.target}: its socket is in none of the usual places`,
    {
      hint: "if it is installed there as a service, run systemctl start davit. Otherwise start it with davit up, or give the path of its socket: ssh://user@host/path/davit.sock",
    },
  );
}

/** The sockets that sudo has opened, by their origin. Each occupies one of the few sessions that sshd allows. */
const sudoSockets = new WeakMap<Connection, Map<string, Promise<string>>>();

async function openWithSudo(connection: Connection, path: string): Promise<string> {
  const sockets = sudoSockets.get(connection) ?? new Map<string, Promise<string>>();
  const socket =
    sockets.get(path) ?? runUntilClosed(connection, rootArgv("sudo", scriptArgv("davit-sudo", sudoSocketScript, path)));
  sudoSockets.set(connection, sockets.set(path, socket));
  try {
    return await socket;
  } catch (cause) {
    sockets.delete(path);
    throw new DavitError(
      "forbidden",
      `cannot open ${path} as ${formatTarget(connection.target)}: permission denied, and sudo failed: ${reasonOf(cause)}`,
      { hint: sudoHint(connection.target.user), cause },
    );
  }
}

export function sudoHint(user: string): string {
  return `log in as root, or allow sudo without a password. For that, run on the host: echo '${user} ALL=(ALL) NOPASSWD: ALL' | sudo tee -a /etc/sudoers.d/zz-davit`;
}
