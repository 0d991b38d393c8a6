// Prompts the user for input that can fix a failed join: a sudo password, a key's passphrase, or permission to take
// over a host of another cluster. Shows one prompt at a time, even when several hosts join at once. An unlocked key is
// reused for the other hosts.

import { DavitError, reasonOf } from "../../core/model/errors.ts";
import type { JoinRequest } from "../../contract/nodes.ts";
import type { LockedKey } from "../../ssh/config/resolve.ts";
import { OneByOne } from "../../core/model/one-by-one.ts";
import { agrees, type CliContext, note } from "../context.ts";
import type { JoinBoard } from "./join-board.ts";

const MAX_PASSPHRASES = 3;

export class JoinQuestions {
  readonly #context: CliContext;
  readonly #board: JoinBoard;
  /** Decrypted private keys by path. The value is undefined if the user gave no valid passphrase. */
  readonly #unlocked = new Map<string, string | undefined>();
  readonly #turns = new OneByOne();

  constructor(context: CliContext, board: JoinBoard) {
    this.#context = context;
    this.#board = board;
  }

  /**
   * Returns the request to retry with, or undefined if there is no terminal, no prompt can fix the error, or the user
   * gives no answer.
   */
  async mend(request: JoinRequest, lockedKeys: readonly LockedKey[], error: unknown): Promise<JoinRequest | undefined> {
    if (!(error instanceof DavitError) || !this.#context.canAsk) return undefined;
    const kinds = new Set([error, ...error.details].map(({ kind }) => kind));
    if (kinds.has("abandoned_node") && request.takeOver !== true)
      return await this.inTurn(() => this.#takeOver(request, error));
    if (kinds.has("sudo_password_needed") || kinds.has("sudo_password_wrong"))
      return await this.inTurn(() => this.#sudo(request, kinds.has("sudo_password_wrong")));
    if ((kinds.has("no_ssh_key") || kinds.has("ssh_keys_refused")) && lockedKeys.length > 0)
      return await this.inTurn(() => this.#unlock(request, lockedKeys));
    return undefined;
  }

  /** Runs one prompt at a time, and pauses progress output meanwhile. */
  inTurn<Answer>(ask: () => Promise<Answer>): Promise<Answer> {
    return this.#turns.run(() => this.#board.hold(ask));
  }

  async #takeOver(request: JoinRequest, error: DavitError): Promise<JoinRequest | undefined> {
    const question = `${error.message}\nDoes that cluster no longer exist? Its containers on the host are removed, its volumes stay.`;
    return (await agrees(this.#context, question)) ? { ...request, takeOver: true } : undefined;
  }

  async #sudo(request: JoinRequest, wasWrong: boolean): Promise<JoinRequest | undefined> {
    const again = wasWrong ? "that was not it; " : "";
    const question = `${again}sudo password of ${request.user} on ${request.host}: `;
    const sudoPassword = await this.#context.ask(question, { hidden: true });
    return sudoPassword === undefined || sudoPassword === "" ? undefined : { ...request, sudoPassword };
  }

  /** Adds the keys that the user unlocks to the request. Returns undefined if no key was added. */
  async #unlock(request: JoinRequest, lockedKeys: readonly LockedKey[]): Promise<JoinRequest | undefined> {
    const texts: string[] = [];
    for (const key of lockedKeys) {
      if (!this.#unlocked.has(key.path)) this.#unlocked.set(key.path, await this.#passphrase(key));
      const text = this.#unlocked.get(key.path);
      if (text !== undefined && !request.identities.includes(text)) texts.push(text);
    }
    return texts.length === 0 ? undefined : { ...request, identities: [...texts, ...request.identities] };
  }

  async #passphrase({ path, text }: LockedKey): Promise<string | undefined> {
    const { unlockKey } = await import("../../ssh/config/unlock.ts");
    for (let attempt = 0; attempt < MAX_PASSPHRASES; attempt++) {
      const passphrase = await this.#context.ask(`passphrase of ${path} (empty: go on without it): `, { hidden: true });
      if (passphrase === undefined || passphrase === "") return undefined;
      try {
        return unlockKey(path, text, passphrase);
      } catch (error) {
        note(this.#context, reasonOf(error));
      }
    }
    return undefined;
  }
}
