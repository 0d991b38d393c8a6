// Offers keys to an SSH server one at a time, and explains a login that has failed by what happened to them.

import type { AnyAuthMethod, AuthHandlerMiddleware, Client } from "ssh2";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { ConnectError } from "../base/connect-error.ts";
import type { Credentials, SshTarget } from "../base/target.ts";
import { collectOffers, type KeyOffer, labelOf } from "../keys/offers.ts";
import { isOpenSshServer, SingleKeyAgent, withoutLoginTimeout } from "../keys/signed-login.ts";

export type Login = {
  readonly target: SshTarget;
  readonly credentials: Credentials;
  /** Replaces the keys of `credentials`. With these, a login without any key is tried too, as ssh does. */
  readonly offers?: AsyncIterator<KeyOffer, undefined>;
};

/** By default, OpenSSH ends the connection at the sixth failure, which would hide why the keys have failed. */
const MAX_FAILURES = 5;

type Offers = AsyncIterator<KeyOffer, undefined> | Iterator<KeyOffer, undefined>;

export async function prepareAuthentication(client: Client, login: Login, timeoutMs: number): Promise<Authentication> {
  const offers = login.offers ?? (await collectOffers(login.target, login.credentials)).values();
  return new Authentication(client, login, offers, timeoutMs);
}

class Authentication {
  readonly #client: Client;
  readonly #login: Login;
  readonly #offers: Offers;
  readonly #timeoutMs: number;
  readonly #offered: KeyOffer[] = [];
  /** A better explanation than that the server accepts none of the keys. */
  #cause: DavitError | undefined;
  #signing: KeyOffer | undefined;
  #hasTriedWithoutKey = false;

  constructor(client: Client, login: Login, offers: Offers, timeoutMs: number) {
    this.#client = client;
    this.#login = login;
    this.#offers = offers;
    this.#timeoutMs = timeoutMs;
  }

  readonly handler: AuthHandlerMiddleware = (methodsLeft, _partial, tryMethod) => {
    // Passing `false` makes ssh2 fail with an authentication error. Its type definitions omit this value.
    void withoutLoginTimeout(this.#client, this.#timeoutMs, () => this.#nextMethod(methodsLeft))
      .catch((error: unknown) => {
        if (error instanceof DavitError) this.#cause = error;
      })
      .then((method) => tryMethod(method ?? (false as never)))
      // ssh2 throws if the connection has ended meanwhile, which it has reported.
      .catch(() => undefined);
  };

  /** Returns the error to show for a failure that ssh2 reports, or undefined if the keys are not its cause. */
  explain({ message, level }: Error & { readonly level?: string }): DavitError | undefined {
    const { target, credentials } = this.#login;
    if (this.#signing !== undefined) return unsignedError(target, this.#signing, "the server stopped waiting for it");
    if (level !== "client-authentication" && !/too many authentication/i.test(message)) return undefined;
    return this.#cause ?? loginError(target, message, this.#offered, credentials);
  }

  async #nextMethod(methodsLeft: readonly string[] | null): Promise<AnyAuthMethod | undefined> {
    const { target, credentials, offers } = this.#login;
    const username = target.user;
    const mayTryWithoutKey = offers !== undefined && !this.#hasTriedWithoutKey && this.#offered.length < MAX_FAILURES;
    const withoutKey = (): AnyAuthMethod => ((this.#hasTriedWithoutKey = true), { type: "none", username });
    // Tailscale needs no key. OpenSSH nearly always does, so there this attempt comes last, which saves a round trip.
    if (mayTryWithoutKey && !isOpenSshServer(this.#client)) return withoutKey();
    if (methodsLeft?.includes("publickey") === false) throw otherMethodError(target, methodsLeft.join(" or "));
    const { value: offer } = await this.#offers.next();
    if (offer === undefined && mayTryWithoutKey) return withoutKey();
    // This rejects with the reason why there is no key.
    if (offer === undefined && this.#offered.length === 0) await collectOffers(target, credentials);
    if (offer === undefined) return undefined;
    if (this.#offered.some(({ blob }) => blob.equals(offer.blob))) return await this.#nextMethod(methodsLeft);
    this.#offered.push(offer);
    if (offer.privateKey !== undefined) return { type: "publickey", username, key: offer.privateKey };
    const sign: KeyOffer["sign"] = (...request) => this.#sign(offer, request);
    return { type: "agent", username, agent: new SingleKeyAgent(this.#client, { ...offer, sign }) };
  }

  /** The server asks for a signature only if it accepts the key. So a failure after this has another cause. */
  async #sign(offer: KeyOffer, request: Parameters<KeyOffer["sign"]>): Promise<Buffer> {
    const { target } = this.#login;
    this.#signing = offer;
    try {
      this.#cause = insufficientKeyError(target, offer);
      return await withoutLoginTimeout(this.#client, this.#timeoutMs, () => offer.sign(...request));
    } catch (error) {
      this.#cause = unsignedError(target, offer, reasonOf(error));
      throw error;
    } finally {
      this.#signing = undefined;
    }
  }
}

function unsignedError(target: SshTarget, offer: KeyOffer, reason: string): DavitError {
  return new ConnectError(target, `the server accepts the ${labelOf(offer)}, but that did not sign: ${reason}`, {
    // If a person has declined, no caller may look for another way in.
    kind: offer.source === "key file" ? "ssh_keys_refused" : undefined,
    hint:
      offer.source === "agent key"
        ? "run the command again, and approve the request of your ssh-agent, or touch the security key"
        : "run the command in a terminal and type the passphrase, or load the key with ssh-add",
  });
}

function insufficientKeyError(target: SshTarget, offer: KeyOffer): DavitError {
  return new ConnectError(
    target,
    `the server knows the ${labelOf(offer)}, but lets nobody in as ${target.user} with it alone`,
    {
      kind: "ssh_keys_refused",
      hint: "log in as another user, or see PermitRootLogin and AuthenticationMethods in the host's sshd_config: davit cannot give a password or a code",
    },
  );
}

function otherMethodError(target: SshTarget, methods: string): DavitError {
  return new ConnectError(target, `the server asks for ${methods}, and davit can log in only with a key`, {
    kind: "ssh_keys_refused",
    hint: `set PubkeyAuthentication yes and AuthenticationMethods publickey for the users ${target.user} and davit in the host's sshd_config`,
  });
}

function loginError(
  target: SshTarget,
  reason: string,
  offers: readonly KeyOffer[],
  credentials: Credentials,
): DavitError {
  const offeredKeys = offers.map(labelOf).join(", ");
  if (/too many authentication failures/i.test(reason)) {
    return new ConnectError(
      target,
      `the server refused the login after too many keys (MaxAuthTries). davit has ${offers.length} keys: ${offeredKeys}`,
      {
        hint: "set IdentityFile and `IdentitiesOnly yes` for this host in ~/.ssh/config, or name the right key with --identity FILE if the command has that flag",
      },
    );
  }
  const agentNote = credentials.agentSocket === undefined ? "without an ssh-agent" : "with the keys of the ssh-agent";
  return new ConnectError(
    target,
    `the server accepted none of the ${offers.length} keys: ${offeredKeys} (${agentNote})`,
    {
      kind: "ssh_keys_refused",
      hint: `add one of these public keys to ~/.ssh/authorized_keys of ${target.user} on the host (ssh-copy-id), or name another key: with IdentityFile in ~/.ssh/config, or --identity FILE if the command has that flag`,
    },
  );
}
