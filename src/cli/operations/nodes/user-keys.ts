// Lets the coordinator log in to a host as the user, while the private keys stay on this machine. Over ssh://, the
// coordinator gets a socket on which this process signs. Otherwise it gets a temporary key for that one host. If neither
// works, the keys are sent, but only if --identity names them, or the user agrees in a terminal.

import type { JoinRequest } from "#contract/nodes/nodes.ts";
import { type Danger, DavitError, kindOf } from "#core/base/errors.ts";
import { isLoopback } from "#ssh/base/target.ts";
import type { UserRoute } from "#ssh/config/resolve.ts";
import { hostKeyLine } from "#ssh/keys/host-keys.ts";
import type { KeyOffer } from "#ssh/keys/offers.ts";
import { Consent } from "../../base/consent.ts";
import type { CliContext } from "../../base/context.ts";
import { addressesOf } from "../../connection/connect.ts";
import type { JoinPrompts } from "./join-prompts.ts";

/** The limit of the API. SSH servers end a login after six keys by default. */
const MAX_KEYS = 20;
const OTHER_WAYS =
  "use --host ssh://USER@HOST with the primary's host, whose SSH server must allow AllowStreamLocalForwarding. Or send it a private key for this login, with --identity FILE";
const KEYS_DANGER: Danger = {
  kind: "ssh_keys_sent",
  subject: "coordinator",
  message:
    "your private SSH keys would be sent to the coordinator, which has no other way to log in. It does not store them",
  hint: OTHER_WAYS,
};

type Send<Result> = (request: JoinRequest) => Promise<Result>;

export class UserKeys {
  readonly #context: CliContext;
  readonly #prompts: JoinPrompts;
  readonly #areNamed: boolean;
  readonly #offers = new Map<string, KeyOffer>();
  #socketPath: Promise<string | undefined> | undefined;
  #consentToSendKeys: Promise<void> | undefined;

  /** `areNamed` says that the keys come from --identity. */
  constructor(context: CliContext, prompts: JoinPrompts, areNamed: boolean) {
    this.#context = context;
    this.#prompts = prompts;
    this.#areNamed = areNamed;
  }

  /**
   * Calls `send` with the request, in which the keys of this machine are replaced by what the coordinator can use.
   * `route` is the way from this machine to the same host.
   */
  async use<Result>(request: JoinRequest, send: Send<Result>, route: UserRoute = routeOf(request)): Promise<Result> {
    if (this.#context.isCoordinatorLocal()) {
      const identities = new Set([request, ...route.jumps].flatMap((hop) => hop.identities));
      return await send({ ...request, identities: [...identities].slice(0, MAX_KEYS) });
    }
    const logins = (await import("#ssh/shell/user-logins.ts")).userLoginsOf(this.#context.env);
    const { collectOffers, takeInTurns } = await import("#ssh/keys/offers.ts");
    const hops = [{ ...route.target, identities: request.identities }, ...route.jumps];
    const offers = takeInTurns(await Promise.all(hops.map((hop) => logins.keyring.readyOffers(hop)))).slice(
      0,
      MAX_KEYS,
    );
    const isLoggedIn = logins.isConnected(route);
    // This rejects with the reason why there is no key.
    if (offers.length === 0 && !isLoggedIn) await collectOffers(request, request);
    for (const offer of offers) this.#offers.set(hostKeyLine(offer.blob), offer);
    const agentSocket = await (this.#socketPath ??= this.#forwardSocket());
    const identities = offers.map(({ blob }) => hostKeyLine(blob));
    const canAuthorizeKey = (isLoggedIn || !this.#areNamed) && request.jump.length === 0 && !isLoopback(request.host);
    try {
      if (agentSocket !== undefined) return await send({ ...request, identities, identitiesOnly: true, agentSocket });
    } catch (error) {
      // The primary finds no socket if only the standby's machine has one. A key may be valid only from this machine.
      const isRefusedOnlyThere = kindOf(error) === "ssh_keys_refused" && isLoggedIn && canAuthorizeKey;
      if (kindOf(error) !== "no_ssh_key" && !isRefusedOnlyThere) throw error;
    }
    try {
      if (canAuthorizeKey) {
        const options = { ...request, askPassphrase: this.#prompts.askPassphrase };
        const connection = await logins.connect(route, options).catch(() => undefined);
        return await (await import("#ssh/shell/temporary-key.ts")).withTemporaryKey(connection, request, send);
      }
    } catch (error) {
      if (kindOf(error) !== "ssh_keys_refused") throw error;
    }
    return await this.#sendKeyFiles(request, send);
  }

  async #sendKeyFiles<Result>(request: JoinRequest, send: Send<Result>): Promise<Result> {
    const hasKeyFile = request.identities.some((text) => /PRIVATE KEY|PuTTY/.test(text));
    if (!hasKeyFile)
      throw new DavitError(
        "ssh_failed",
        `the coordinator cannot log in to ${request.host}: your keys stay on this machine, and it cannot use them from there`,
        {
          // This kind makes the caller ask for the passphrase of a key file.
          kind: "no_ssh_key",
          hint: OTHER_WAYS,
        },
      );
    if (!this.#areNamed)
      await (this.#consentToSendKeys ??= this.#prompts.runExclusive(() =>
        new Consent(this.#context, {}).require([KEYS_DANGER]),
      ));
    const { agentSocket: _localSocket, ...withKeyFiles } = request;
    return await send(withKeyFiles);
  }

  /** Creates the socket on each coordinator's machine, because either may be the primary. */
  async #forwardSocket(): Promise<string | undefined> {
    const { connectWithUserFiles } = await import("#ssh/shell/user-shell.ts");
    const { forwardSigningSocket } = await import("#ssh/shell/signing-socket.ts");
    const { cluster, env } = this.#context;
    const path = `/tmp/davit-keys.${crypto.randomUUID()}/agent.sock`;
    const results = await Promise.allSettled(
      addressesOf(cluster.current, env)
        .filter((address) => address.kind === "ssh")
        .map(async ({ target, sshFiles }) =>
          forwardSigningSocket(await connectWithUserFiles(target, env, sshFiles), path, () => [
            ...this.#offers.values(),
          ]),
        ),
    );
    return results.some(({ status }) => status === "fulfilled") ? path : undefined;
  }
}

function routeOf({ agentSocket, identitiesOnly = false, ...request }: JoinRequest): UserRoute {
  const keys = {
    identitiesOnly,
    lockedKeys: [],
    skippedKeyMessages: [],
    ...(agentSocket !== undefined && { agentSocket }),
  };
  return { jumps: [], target: { ...request, ...keys } };
}
