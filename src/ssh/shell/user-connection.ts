// Opens the SSH connection that adds a host to the cluster (a join). Uses the user's own keys and jump hosts, and gets
// root access directly or through sudo.

import type { JoinRequest } from "#contract/nodes/nodes.ts";
import type { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { waitingForRateLimit } from "#ports/rate-limit.ts";
import type { StepRunner } from "../base/steps.ts";
import { formatTarget } from "../base/target.ts";
import { TRANSFER_KEEP_ALIVE, connect, type Connection, type Hop } from "../connection/connection.ts";
import type { DialPolicy } from "../connection/dial-policy.ts";
import { fingerprintOfKeyLine } from "../keys/host-keys.ts";
import { type ShellOptions, SshHostShell } from "./host-shell.ts";
import { findRootAccess } from "./root-access.ts";

/** The fields of a JoinRequest that are needed to connect. */
export type UserSshLogin = Omit<JoinRequest, "name" | "labels">;

/** These timeouts are longer than those for existing nodes, because a user is waiting for the result. */
export const USER_LOGIN_OPTIONS = { connectTimeoutMs: 10_000, handshakeTimeoutMs: 20_000, isForUser: true } as const;

/**
 * Connects with the user's keys. If `previousConnection` is given, the hosts must present the same host keys as on that
 * connection. Uses the slower keep-alive, which tolerates a host that is busy for a few seconds.
 */
export function connectAsUser(
  access: UserSshLogin,
  dialPolicy: DialPolicy,
  previousConnection?: Connection,
): Promise<Connection> {
  return connect(buildHops(access, previousConnection), {
    dialPolicy,
    keepAlive: TRANSFER_KEEP_ALIVE,
    ...USER_LOGIN_OPTIONS,
  });
}

/** A step of a join: connects and reports the host key's fingerprint. Later connections accept only this host key. */
export function connectStep(
  steps: StepRunner,
  access: UserSshLogin,
  logIn: () => Promise<Connection>,
): Promise<Connection> {
  return steps.run("connect", `connect to ${formatTarget(access)}`, async (onWait) => {
    const connection = await waitingForRateLimit({ sleep: Bun.sleep, onWait }, logIn);
    return {
      value: connection,
      message: `connected; its host key is pinned: ${fingerprintOfKeyLine(connection.hostKey)}`,
    };
  });
}

/** `problems` lists the reasons why root access failed. In that case, the shell runs as the login user. */
export type RootShell = {
  readonly shell: SshHostShell;
  readonly options: ShellOptions;
  readonly problems: readonly DavitError[];
};

/** Opens a shell with root access, by whichever method the host allows. */
export async function openRootShell(connection: Connection, sudoPassword: string | undefined): Promise<RootShell> {
  const root = await findRootAccess(connection, sudoPassword);
  const options = {
    // Without root access, "is-root" makes the shell run commands as the login user, without sudo.
    rootAccess: root.access ?? "is-root",
    ...optionalField("sudoPassword", sudoPassword),
  } as const;
  return {
    shell: new SshHostShell(connection, options),
    options,
    problems: root.access === undefined ? [root.problem] : [],
  };
}

function buildHops(access: UserSshLogin, previousConnection: Connection | undefined): readonly [Hop, ...Hop[]] {
  const { identities, agentSocket, identitiesOnly } = access;
  const credentials = {
    identities,
    ...optionalField("agentSocket", agentSocket),
    ...optionalField("identitiesOnly", identitiesOnly),
  };
  const previousHops =
    previousConnection === undefined ? [] : [...previousConnection.jumpConnections, previousConnection];
  const rule = { kind: "known", knownHosts: access.knownHosts, acceptNew: access.acceptNewHostKey } as const;
  const toHop = (target: Hop["target"], index: number): Hop => {
    const hostKey = previousHops[index]?.hostKey;
    return { target, credentials, hostKeyRule: hostKey === undefined ? rule : { kind: "pinned", hostKey } };
  };
  const last = toHop({ user: access.user, host: access.host, port: access.port }, access.jump.length);
  const [first, ...rest] = access.jump.map((target, index) => toHop(target, index));
  return first === undefined ? [last] : [first, ...rest, last];
}
