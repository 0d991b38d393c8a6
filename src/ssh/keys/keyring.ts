// Provides the user's keys for the logins of one command. As ssh does, it asks for a passphrase only when a server has
// accepted that key. It asks once for all hosts, and keeps the unlocked key in memory.

import { reasonOf } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { scriptArgv } from "../base/script.ts";
import type { LockedKey, UserHop } from "../config/resolve.ts";
import { unlockKey } from "../config/unlock.ts";
import { signWithAgent } from "./agent-protocol.ts";
import { certificateOffers, collectOffers, type KeyOffer } from "./offers.ts";
import readPassphraseScript from "./read-passphrase.sh" with { type: "text" };

const MAX_PASSPHRASE_ATTEMPTS = 3;
/** Only Apple's ssh-add knows the Keychain. */
const LOAD_KEYCHAIN = process.platform === "darwin" ? ["/usr/bin/ssh-add", "--apple-load-keychain"] : undefined;

/** `complaint` says what was wrong with the last answer. Resolves with undefined or "" if there is no answer. */
export type AskPassphrase = (question: string, complaint: string | undefined) => Promise<string | undefined>;

export async function askOnTerminal(question: string, complaint: string | undefined): Promise<string | undefined> {
  if (!process.stderr.isTTY) return undefined;
  const argv = scriptArgv(
    "davit-ask",
    readPassphraseScript,
    complaint === undefined ? question : `${complaint}\n${question}`,
  );
  const child = Bun.spawn([...argv], { stderr: "ignore" });
  // The command may finish through another host, and must not leave the terminal without its echo.
  const cancel = (): void => child.kill();
  process.once("exit", cancel);
  return await new Response(child.stdout).text().finally(() => process.off("exit", cancel));
}

export class Keyring {
  /** Decrypted private keys by path. The value is undefined if the user gave no valid passphrase. */
  readonly #unlocked = new Map<string, string | undefined>();
  readonly #questions = new SerialQueue();
  readonly #loadKeychain: readonly string[] | undefined;
  #openWaits = 0;

  /** `loadKeychain` is the command that puts the keys with a saved passphrase into the ssh-agent. */
  constructor(loadKeychain: readonly string[] | undefined = LOAD_KEYCHAIN) {
    this.#loadKeychain = loadKeychain;
  }

  /** Whether a login is waiting for a passphrase or for an agent, which may want an approval. */
  get isWaiting(): boolean {
    return this.#openWaits > 0;
  }

  /** Returns the keys that need no question. */
  async readyOffers(hop: UserHop): Promise<readonly KeyOffer[]> {
    const unlocked = hop.lockedKeys.flatMap(({ path }) => this.#unlocked.get(path) ?? []);
    return await collectOffers(hop, { ...hop, identities: [...unlocked, ...hop.identities] }).catch(() => []);
  }

  /** Yields the keys of these hosts, the locked ones last. */
  async *offers(hops: readonly UserHop[], ask: AskPassphrase): AsyncGenerator<KeyOffer, undefined> {
    for (const hop of hops)
      for (const offer of await this.#waitFor(this.readyOffers(hop)))
        yield { ...offer, sign: (data, hash) => this.#waitFor(offer.sign(data, hash)) };
    for (const hop of hops)
      for (const key of hop.lockedKeys) {
        const offer = await this.#lockedOffer(hop, key, ask);
        if (offer !== undefined) yield* [offer, ...certificateOffers(hop.identities, [offer])];
      }
  }

  /** Returns the decrypted key, or undefined if the user gives no valid passphrase. */
  unlock(key: LockedKey, ask: AskPassphrase): Promise<string | undefined> {
    return this.#questions.run(async () => {
      if (!this.#unlocked.has(key.path)) this.#unlocked.set(key.path, await this.#waitFor(askAndUnlock(key, ask)));
      return this.#unlocked.get(key.path);
    });
  }

  async #lockedOffer(hop: UserHop, key: LockedKey, ask: AskPassphrase): Promise<KeyOffer | undefined> {
    const open = async (): Promise<KeyOffer | undefined> => {
      const text = await this.unlock(key, ask);
      return text === undefined ? undefined : (await collectOffers(hop, { identities: [text] }))[0];
    };
    const { blob, path } = key;
    if (blob === undefined) return await open();
    const sign: KeyOffer["sign"] = async (data, hash) => {
      const signature =
        (await this.#signWithKeychain(hop, blob, data, hash)) ?? (await (await open())?.sign(data, hash));
      if (signature === undefined) throw new Error("its passphrase was not given");
      return signature;
    };
    return { source: "key file", blob, comment: path, sign };
  }

  async #signWithKeychain(
    { agentSocket }: UserHop,
    blob: Buffer,
    ...request: Parameters<KeyOffer["sign"]>
  ): Promise<Buffer | undefined> {
    if (this.#loadKeychain === undefined || agentSocket === undefined) return undefined;
    const env = { ...process.env, SSH_AUTH_SOCK: agentSocket };
    await this.#waitFor(Bun.spawn([...this.#loadKeychain], { env, stdout: "ignore", stderr: "ignore" }).exited);
    return await signWithAgent(agentSocket, blob, ...request).catch(() => undefined);
  }

  async #waitFor<Result>(work: Promise<Result>): Promise<Result> {
    this.#openWaits += 1;
    try {
      return await work;
    } finally {
      this.#openWaits -= 1;
    }
  }
}

async function askAndUnlock({ path, text }: LockedKey, ask: AskPassphrase): Promise<string | undefined> {
  let complaint: string | undefined;
  for (let attempt = 0; attempt < MAX_PASSPHRASE_ATTEMPTS; attempt++) {
    const passphrase = await ask(`passphrase of ${path} (leave empty to skip this key): `, complaint);
    if (passphrase === undefined || passphrase === "") return undefined;
    try {
      return unlockKey(path, text, passphrase);
    } catch (error) {
      complaint = reasonOf(error);
    }
  }
  return undefined;
}
