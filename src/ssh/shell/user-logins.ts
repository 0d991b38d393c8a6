// Keeps the SSH connections that one command opens as its user: at most one to each host, jump hosts included.
// Firewalls count connections (`ufw limit` rejects the sixth in 30 s), and an agent may want an approval for each.

import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { formatTarget } from "../base/target.ts";
import type { ResolveOptions, UserHop, UserRoute } from "../config/resolve.ts";
import { connect, type Connection, type Hop, TRANSFER_KEEP_ALIVE } from "../connection/connection.ts";
import { userDialHistories } from "../connection/dial-history-file.ts";
import { DialPolicy } from "../connection/dial-policy.ts";
import { openProxyCommand } from "../connection/proxy-command.ts";
import { hostKeyError } from "../keys/host-keys.ts";
import { askOnTerminal, type AskPassphrase, Keyring } from "../keys/keyring.ts";
import { USER_LOGIN_OPTIONS } from "./user-connection.ts";

type Environment = ResolveOptions["environment"];

export type LoginOptions = {
  readonly acceptNewHostKey?: boolean;
  /** Replaces the lines of the user's files. */
  readonly knownHosts?: readonly string[] | undefined;
  readonly askPassphrase?: AskPassphrase;
};

/** An sshd that asks name servers or a directory of users may wait out several of their timeouts. */
const HANDSHAKE_TIMEOUT_MS = 60_000;

const loginsByEnvironment = new WeakMap<Environment, UserLogins>();

/** All parts of a command have the same environment object, and so share their logins. */
export function userLoginsOf(environment: Environment): UserLogins {
  const logins = loginsByEnvironment.get(environment) ?? new UserLogins(environment);
  loginsByEnvironment.set(environment, logins);
  return logins;
}

class UserLogins {
  readonly keyring = new Keyring();
  readonly #environment: Environment;
  readonly #connections = new Map<string, Promise<Connection>>();
  readonly #dialPolicy: DialPolicy;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.#dialPolicy = new DialPolicy(userDialHistories(environment));
  }

  isConnected({ jumps, target }: UserRoute): boolean {
    return this.#connections.has(nameOf([...jumps, target]));
  }

  /** Returns the connection to the route's target. Closing it ends it for all its users. Rejects with `ssh_failed`. */
  async connect({ jumps, target }: UserRoute, options: LoginOptions = {}): Promise<Connection> {
    const opened: Connection[] = [];
    const reach = async (host: UserHop): Promise<Connection> => {
      const hop = this.#hopOf(host, target, options);
      const name = nameOf([...jumps.slice(0, opened.length), host]);
      const connection = await (this.#connections.get(name) ?? this.#open(name, hop, [...opened])).catch(
        (error: unknown) => Promise.reject(withSkippedKeys(error, host)),
      );
      // The connection may stem from a caller that accepted any new key.
      const hostKey = Buffer.from(connection.hostKey.split(" ")[1] ?? "", "base64");
      const refusal = hostKeyError(hop.hostKeyRule, hop.target, hostKey);
      if (refusal !== undefined) throw refusal;
      return connection;
    };
    for (const jump of jumps) opened.push(await reach(jump));
    return await reach(target);
  }

  /** A jump host is offered its own keys, and then those of the target. */
  #hopOf(hop: UserHop, last: UserHop, options: LoginOptions): Hop {
    const { user, host, port, proxyCommand } = hop;
    const { knownHosts = hop.knownHosts, acceptNewHostKey = false, askPassphrase = askOnTerminal } = options;
    return {
      target: { user, host, port },
      credentials: hop,
      hostKeyRule: { kind: "known", knownHosts, acceptNew: acceptNewHostKey },
      offers: this.keyring.offers([...new Set([hop, last])], askPassphrase),
      ...(proxyCommand !== undefined && { openStream: () => openProxyCommand(hop, proxyCommand, this.#environment) }),
    };
  }

  #open(name: string, hop: Hop, jumpConnections: readonly Connection[]): Promise<Connection> {
    const forget = (): void => {
      if (this.#connections.get(name) === opening) this.#connections.delete(name);
    };
    const opening: Promise<Connection> = connect([hop], {
      dialPolicy: this.#dialPolicy,
      keepAlive: TRANSFER_KEEP_ALIVE,
      ...USER_LOGIN_OPTIONS,
      handshakeTimeoutMs: HANDSHAKE_TIMEOUT_MS,
      ...optionalField("relay", jumpConnections.at(-1)),
    }).then((connection) => ({ ...connection, jumpConnections, close: () => (forget(), connection.close()) }));
    opening.then(({ closed }) => closed.then(forget)).catch(forget);
    this.#connections.set(name, opening);
    return opening;
  }
}

/** The same address can mean another host behind another jump host or proxy. */
function nameOf(hops: readonly UserHop[]): string {
  return JSON.stringify(hops.map((hop) => [formatTarget(hop), hop.proxyCommand]));
}

function withSkippedKeys(error: unknown, { skippedKeyMessages }: UserHop): unknown {
  if (!(error instanceof DavitError) || (error.kind !== "no_ssh_key" && error.kind !== "ssh_keys_refused"))
    return error;
  const details = skippedKeyMessages.map((message) => ({ message }));
  return new DavitError(error.code, error.message, {
    kind: error.kind,
    details,
    cause: error,
    ...optionalField("hint", error.hint),
  });
}
