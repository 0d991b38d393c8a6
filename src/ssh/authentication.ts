// Chooses the keys to offer to an SSH server, and builds the error for a server that rejects all of them. Key files are
// offered first, because the user named them explicitly and the server limits the number of offers (MaxAuthTries,
// default: 6).

import {
  BaseAgent,
  createAgent,
  type AuthHandlerMiddleware,
  type ParsedKey,
  type SignCallback,
  type SigningRequestOptions,
  utils,
} from "ssh2";
import { DavitError, reasonOf } from "../core/model/errors.ts";
import { ConnectError } from "./connect-error.ts";
import { fingerprint } from "./host-keys.ts";
import { type Credentials, type SshTarget } from "./target.ts";

/** A key to offer: either a private key, or a public key with the ssh-agent that signs for it. */
export type KeyOffer = { readonly label: string; readonly key: ParsedKey; readonly agent?: BaseAgent };

export type Authentication = {
  readonly handler: AuthHandlerMiddleware;
  /** Builds the error to show when the server rejects the login. `reason` is the error message from ssh2. */
  loginError(target: SshTarget, reason: string): DavitError;
};

/**
 * Collects the keys to offer. Unreadable keys are skipped, because another key may work. Rejects if no key is left.
 * The error code is then `invalid_input` if a key was unreadable, and `ssh_failed` otherwise.
 */
export async function collectOffers(target: SshTarget, credentials: Credentials): Promise<readonly KeyOffer[]> {
  const parsedKeys = credentials.identities.map((text) => tryParseKey(text));
  const configuredKeys = parsedKeys.flatMap((key) => (key instanceof DavitError ? [] : [key]));
  const fileOffers = configuredKeys
    .filter((key) => key.isPrivateKey())
    .map((key): KeyOffer => ({ key, label: `key file ${labelOf(key)}` }));
  const agentResult = await agentOffers(credentials, configuredKeys);
  const offers = [...fileOffers, ...agentResult.offers];
  if (offers.length === 0)
    throw parsedKeys.find((key) => key instanceof DavitError) ?? noKeysError(target, credentials, agentResult.problem);
  return offers;
}

export async function prepareAuthentication(target: SshTarget, credentials: Credentials): Promise<Authentication> {
  const offers = await collectOffers(target, credentials);
  return {
    handler: createAuthHandler(target, offers),
    loginError: (loginTarget, reason) => loginError(loginTarget, reason, offers, credentials),
  };
}

function tryParseKey(text: string): ParsedKey | DavitError {
  try {
    return parseKey(text);
  } catch (error) {
    if (error instanceof DavitError) return error;
    throw error;
  }
}

function parseKey(text: string): ParsedKey {
  const parsed = utils.parseKey(text);
  const key = Array.isArray(parsed) ? parsed[0] : parsed;
  if (key === undefined || key instanceof Error) {
    const reason = key?.message ?? "the file is empty";
    const isEncrypted = /passphrase|encrypted/i.test(reason);
    throw new DavitError("invalid_input", `cannot read the SSH key: ${reason}`, {
      hint: isEncrypted
        ? "load the key into ssh-agent (ssh-add), and do not pass the key file to davit"
        : "use a private key in PEM or OpenSSH format",
    });
  }
  return key;
}

async function agentOffers(
  credentials: Credentials,
  configuredKeys: readonly ParsedKey[],
): Promise<{ readonly offers: readonly KeyOffer[]; readonly problem: string }> {
  if (credentials.agentSocket === undefined) return { offers: [], problem: "" };
  const agent = createAgent(credentials.agentSocket);
  const privateKeyBlobs = new Set(configuredKeys.filter((key) => key.isPrivateKey()).map((key) => blobOf(key)));
  const configuredBlobs = new Set(configuredKeys.map((key) => blobOf(key)));
  try {
    const keys = await identitiesOf(agent);
    const offers = keys
      .filter((key) => !privateKeyBlobs.has(blobOf(key)))
      .filter((key) => credentials.identitiesOnly !== true || configuredBlobs.has(blobOf(key)))
      .toSorted((left, right) => Number(configuredBlobs.has(blobOf(right))) - Number(configuredBlobs.has(blobOf(left))))
      .map((key): KeyOffer => ({ key, agent, label: `agent key ${labelOf(key)}` }));
    return { offers, problem: "" };
  } catch (error) {
    return { offers: [], problem: `the ssh-agent did not answer: ${reasonOf(error)}` };
  }
}

function identitiesOf(agent: BaseAgent): Promise<readonly ParsedKey[]> {
  return new Promise((resolve, reject) => {
    agent.getIdentities((error, keys) => {
      if (error) return reject(error);
      const parsed = (keys ?? []).map((key) => utils.parseKey(key as Buffer | string | ParsedKey));
      return resolve(parsed.flatMap((key) => (key instanceof Error ? [] : Array.isArray(key) ? key : [key])));
    });
  });
}

/** Wraps an ssh-agent and exposes only one of its keys, so that keys are offered one at a time. */
class SingleKeyAgent extends BaseAgent<ParsedKey> {
  readonly #agent: BaseAgent;
  readonly #key: ParsedKey;

  constructor(agent: BaseAgent, key: ParsedKey) {
    super();
    this.#agent = agent;
    this.#key = key;
  }

  override getIdentities(callback: (error: Error | undefined, keys?: ParsedKey[]) => void): void {
    callback(undefined, [this.#key]);
  }

  override sign(
    key: ParsedKey,
    data: Buffer,
    options: SigningRequestOptions | SignCallback,
    callback?: SignCallback,
  ): void {
    if (typeof options === "function") this.#agent.sign(key, data, {}, options);
    else this.#agent.sign(key, data, options, callback);
  }
}

function createAuthHandler(target: SshTarget, offers: readonly KeyOffer[]): AuthHandlerMiddleware {
  const queue = [...offers];
  return (methodsLeft, _partial, next) => {
    const offer = methodsLeft === null || methodsLeft.includes("publickey") ? queue.shift() : undefined;
    // Passing `false` makes ssh2 fail with an authentication error. Its type definitions omit this value.
    if (offer === undefined) return next(false as never);
    const username = target.user;
    if (offer.agent === undefined) return next({ type: "publickey", username, key: offer.key as never });
    return next({ type: "agent", username, agent: new SingleKeyAgent(offer.agent, offer.key) });
  };
}

function loginError(
  target: SshTarget,
  reason: string,
  offers: readonly KeyOffer[],
  credentials: Credentials,
): DavitError {
  const offeredKeys = offers.map((offer) => offer.label).join(", ");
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

function noKeysError(target: SshTarget, credentials: Credentials, problem: string): DavitError {
  const identitiesOnlyNote =
    credentials.identitiesOnly === true ? "; IdentitiesOnly excludes other keys of the ssh-agent" : "";
  const reason =
    problem === "" ? `there is no key to offer${identitiesOnlyNote}` : `there is no key to offer, ${problem}`;
  return new ConnectError(target, reason, {
    kind: "no_ssh_key",
    hint: "load a key into ssh-agent (ssh-add), or name one: with IdentityFile in ~/.ssh/config, or --identity FILE if the command has that flag",
  });
}

function labelOf(key: ParsedKey): string {
  const comment = key.comment === "" ? "" : ` (${key.comment})`;
  return `${key.type} ${fingerprint(key.getPublicSSH())}${comment}`;
}

export function blobOf(key: ParsedKey): string {
  return key.getPublicSSH().toString("base64");
}
