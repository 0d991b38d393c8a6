// Parses the address of a coordinator and creates a client for it. An address is a socket path,
// ssh://…, ssh+token://… or http(s)://…. A primary coordinator and its standby are given as a comma-separated list.

import { accessSync, constants, existsSync } from "node:fs";
import { homedir, hostname } from "node:os";
import { dirname, join } from "node:path";
import type { Duplex } from "node:stream";
import type { DialTarget, LoginState } from "#client/dial.ts";
import type { ClientTarget } from "#client/transport.ts";
import type { DavitClient } from "#client/types.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { INSTALLED_SOCKET } from "#ssh/base/paths.ts";
import type { SshFiles } from "#ssh/config/resolve.ts";
import packageJson from "../../../package.json" with { type: "json" };
import { readRelayKeys } from "./access-folder.ts";
import type { Cluster } from "./choose-cluster.ts";
import { withVersionCheck } from "./outdated-coordinator.ts";
import type { Environment } from "./saved-contexts.ts";

export type CoordinatorAddress =
  | { readonly kind: "socket"; readonly path: string }
  | { readonly kind: "url"; readonly url: string }
  // An ssh+token:// address: requests go through SSH, and need a token.
  | { readonly kind: "relay"; readonly target: string }
  | { readonly kind: "ssh"; readonly target: string; readonly path: string; readonly sshFiles?: SshFiles | undefined };

export function addressesOf({ host, sshFiles }: Cluster, env: Environment): readonly CoordinatorAddress[] {
  return parseHosts(host, env).map((address) => (address.kind === "ssh" ? { ...address, sshFiles } : address));
}

/** Parses one address, or several with commas between them. Throws `invalid_input`. */
export function parseHosts(text: string | undefined, env: Environment): readonly CoordinatorAddress[] {
  // The path of a socket may contain commas.
  if (text === undefined || /^(unix:|[./])(?!.*,\s*([./]|\w+:\/\/))/.test(text))
    return [parseCoordinatorAddress(text, env)];
  const parts = text.split(",").map((part) => part.trim());
  if (parts.length > 1 && parts.includes(""))
    throw new DavitError("invalid_input", `'${text}' is not a valid list of hosts: an address is missing`, {
      hint: "write ssh://user@first,ssh://user@second",
    });
  return parts.map((part) => parseCoordinatorAddress(part, env));
}

function parseCoordinatorAddress(text: string | undefined, env: Environment): CoordinatorAddress {
  if (text === undefined || text === "") return { kind: "socket", path: defaultSocketPath(env) };
  if (/^https?:\/\//.test(text)) return { kind: "url", url: text.replace(/\/$/, "") };
  if (text.startsWith("ssh+token://")) {
    const target = /^ssh\+token:\/\/([^/]+)\/?$/.exec(text)?.[1];
    if (target !== undefined) return { kind: "relay", target };
    throw new DavitError("invalid_input", `'${text}' is not a valid host: write ssh+token://[user@]host[:port]`);
  }
  if (text.startsWith("ssh://")) {
    const match = /^ssh:\/\/([^/]+)(\/.*)?$/.exec(text);
    if (match?.[1] === undefined)
      throw new DavitError(
        "invalid_input",
        `'${text}' is not a valid host: write ssh://[user@]host[:port][/path/davit.sock]`,
      );
    return { kind: "ssh", target: match[1], path: match[2] === "/" ? "" : (match[2] ?? "") };
  }
  const path = text.replace(/^unix:\/\//, "");
  if (!path.startsWith("/") && !path.startsWith("."))
    throw new DavitError("invalid_input", `'${text}' is not a valid host`, {
      hint: "write ssh://user@host, https://host with a token in DAVIT_TOKEN, or the path of a socket",
    });
  return { kind: "socket", path };
}

function defaultSocketPath(env: Environment): string {
  const dataDir =
    env["DAVIT_DATA_DIR"] ?? join(env["XDG_DATA_HOME"] ?? join(env["HOME"] ?? homedir(), ".local/share"), "davit");
  const userSocket = join(dataDir, "davit.sock");
  return !existsSync(userSocket) && existsSync(dirname(INSTALLED_SOCKET)) ? INSTALLED_SOCKET : userSocket;
}

/** Whether this machine has the data of a coordinator, which may be stopped. */
export function hasLocalCoordinator(env: Environment): boolean {
  const path = defaultSocketPath(env);
  return path === INSTALLED_SOCKET || existsSync(join(dirname(path), "davit.db"));
}

/** Creates a client, which connects on its first request. `savedToken` is used instead of DAVIT_TOKEN. */
export async function connectTo(
  address: CoordinatorAddress | readonly CoordinatorAddress[],
  env: Environment,
  savedToken?: string,
  onWait?: (message: string) => void,
): Promise<DavitClient> {
  const { createClient } = await import("#client/client.ts");
  const targets = await Promise.all([address].flat().map((each) => targetOf(each, env, savedToken)));
  return withVersionCheck(
    createClient(targets, { userAgent: `davit/${packageJson.version}`, person: personOf(env), onWait }),
  );
}

function personOf(env: Environment): string | undefined {
  const user = env["SUDO_USER"] || env["USER"] || env["LOGNAME"];
  return user ? `${user}@${hostname().split(".")[0]}` : undefined;
}

async function targetOf(
  address: CoordinatorAddress,
  env: Environment,
  savedToken: string | undefined,
): Promise<ClientTarget> {
  switch (address.kind) {
    case "socket":
      if (isAccessDenied(address.path)) throw accessDeniedError(address.path);
      return socketTarget(address.path);
    case "url":
      return { kind: "url", url: address.url, token: requireToken(address.url, env, savedToken) };
    case "relay": {
      const displayAddress = `ssh+token://${address.target}`;
      const token = requireToken(displayAddress, env, savedToken);
      const { openRelay } = await import("#ssh/shell/user-shell.ts");
      const { resolveOptionsOf, resolveRoute } = await import("#ssh/config/resolve.ts");
      const connect = async (): Promise<SshLink> =>
        await openRelay(resolveRoute(address.target, resolveOptionsOf(env)), env, readRelayKeys(env));
      return { ...(await sshTarget(address.target, env, connect)), displayAddress, token };
    }
    case "ssh":
      return await sshTarget(address.target, env, () => openSocket(address, env));
  }
}

async function sshTarget(target: string, env: Environment, connect: () => Promise<SshLink>): Promise<DialTarget> {
  const { keyring } = (await import("#ssh/shell/user-logins.ts")).userLoginsOf(env);
  const { dial, isLoggedIn } = sshDialer(target, connect);
  const loginState = (): LoginState => (isLoggedIn() ? "done" : keyring.isWaiting ? "asking" : "running");
  return { kind: "dial", dial, loginState, displayAddress: `ssh://${target}` };
}

/** Beside an installed coordinator, no hint may name `davit up`, which would start a new, empty cluster. */
export function socketTarget(socketPath: string): Extract<ClientTarget, { kind: "socket" }> {
  const startHint = "start the coordinator: `sudo systemctl start davit`";
  return { kind: "socket", socketPath, ...(socketPath === INSTALLED_SOCKET && { startHint }) };
}

/** Whether requests to this address need a token. */
export function needsToken({ kind }: CoordinatorAddress): boolean {
  return kind === "url" || kind === "relay";
}

function requireToken(address: string, env: Environment, savedToken: string | undefined): string {
  const token = savedToken ?? env["DAVIT_TOKEN"]?.trim();
  if (token !== undefined && token !== "") return token;
  throw new DavitError("unauthenticated", `cannot connect to ${address}: DAVIT_TOKEN is not set`, {
    hint: "set DAVIT_TOKEN to a token. An admin creates one with `davit token create`",
  });
}

function isAccessDenied(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EACCES";
  }
}

function accessDeniedError(path: string): DavitError {
  return new DavitError(
    "forbidden",
    `cannot connect to the coordinator at ${path}: permission denied, only its owner may use this socket`,
    {
      hint: "use sudo. Or create a token with `sudo davit token create NAME --role admin`, then set DAVIT_TOKEN and DAVIT_HOST=http://127.0.0.1:7373",
    },
  );
}

type SshLink = { readonly dial: () => Promise<Duplex>; readonly closed: Promise<string> };

export async function openSocket(
  address: Extract<CoordinatorAddress, { kind: "ssh" }>,
  env: Environment,
): Promise<SshLink & { readonly close: () => void }> {
  const { connectWithUserFiles } = await import("#ssh/shell/user-shell.ts");
  const { socketDialer } = await import("#ssh/connection/dial.ts");
  const { findRemoteSocket } = await import("./remote-socket.ts");
  const connection = await connectWithUserFiles(address.target, env, address.sshFiles);
  const path = await findRemoteSocket(connection, address.path);
  return { dial: socketDialer(connection, path), closed: connection.closed, close: () => connection.close() };
}

/** Uses one SSH connection for all requests of the command. If it breaks, the next request opens a new one. */
function sshDialer(
  target: string,
  connect: () => Promise<SshLink>,
): Pick<SshLink, "dial"> & { readonly isLoggedIn: () => boolean } {
  const open = async (): Promise<() => Promise<Duplex>> => {
    const link = await connect().catch((error: unknown) => Promise.reject(withSshHint(error, target)));
    void link.closed.then(() => (connection = undefined));
    // Rethrow as a plain Error: the client reports that as `unavailable`, so waiting commands retry.
    return () => link.dial().catch((cause: unknown) => Promise.reject(new Error(reasonOf(cause), { cause })));
  };
  let connection: Promise<() => Promise<Duplex>> | undefined;
  /** The last connection that has opened a stream. Before that, sshd may still be setting up the user's session. */
  let proven: typeof connection;
  const dial = async (): Promise<Duplex> => {
    const used = (connection ??= open());
    try {
      const openStream = await used;
      const stream = await openStream();
      proven = used;
      return stream;
    } catch (error) {
      connection = undefined;
      throw error;
    }
  };
  return { dial, isLoggedIn: () => connection === proven };
}

/**
 * Adds a hint to an unknown host key error. The CLI checks host keys against the user's own known_hosts, so the hint
 * explains how to add the key there.
 */
export function withSshHint(error: unknown, target: string): unknown {
  if (!(error instanceof DavitError) || error.kind !== "host_key_unknown") return error;
  return new DavitError(error.code, error.message, {
    kind: error.kind,
    hint: `run \`ssh ${target}\` once: it shows the key, asks you, and adds it to ~/.ssh/known_hosts. Without a terminal, add the output of ssh-keyscan to that file`,
    cause: error,
  });
}
