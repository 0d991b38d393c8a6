// Prompts the user for input that can fix a failed join: a sudo password, a key's passphrase, or permission to take
// over a host of another cluster. Shows one prompt at a time, even when several hosts join at once. An unlocked key is
// reused for the other hosts.

import type { JoinRequest } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { LockedKey } from "#ssh/config/resolve.ts";
import type { AskPassphrase } from "#ssh/keys/keyring.ts";
import { askYesNo, type CliContext, printInfo } from "../../base/context.ts";
import type { JoinProgressPrinter } from "./join-progress.ts";

export class JoinPrompts {
  readonly #context: CliContext;
  readonly #printer: JoinProgressPrinter;
  readonly #queue = new SerialQueue();

  constructor(context: CliContext, printer: JoinProgressPrinter) {
    this.#context = context;
    this.#printer = printer;
  }

  /**
   * Returns the request to retry with, or undefined if there is no terminal, no prompt can fix the error, or the user
   * gives no answer.
   */
  async promptForRetry(
    request: JoinRequest,
    lockedKeys: readonly LockedKey[],
    error: unknown,
  ): Promise<JoinRequest | undefined> {
    if (!(error instanceof DavitError) || !this.#context.canPrompt) return undefined;
    const kinds = new Set([error, ...error.details].map(({ kind }) => kind));
    if (kinds.has("abandoned_node") && request.takeOver !== true)
      return await this.runExclusive(() => this.#askIfClusterIsGone(request, error));
    if (kinds.has("sudo_password_needed") || kinds.has("sudo_password_wrong"))
      return await this.runExclusive(() => this.#askSudoPassword(request, kinds.has("sudo_password_wrong")));
    if ((kinds.has("no_ssh_key") || kinds.has("ssh_keys_refused")) && lockedKeys.length > 0)
      return await this.#addUnlockedKeys(request, lockedKeys);
    return undefined;
  }

  /** Runs one prompt at a time, and pauses progress output meanwhile. */
  runExclusive<Answer>(prompt: () => Promise<Answer>): Promise<Answer> {
    return this.#queue.run(() => this.#printer.withOutputPaused(prompt));
  }

  async #askIfClusterIsGone(request: JoinRequest, error: DavitError): Promise<JoinRequest | undefined> {
    const question = `${error.message}\nIf only its coordinator is lost, answer no, and bring it back with \`davit restore --from user@host\`: a new cluster lacks the secrets and the generated password of the volume backups.\nIs that cluster gone for good? If you answer yes, its containers on the host are removed, and its volumes stay.`;
    return (await askYesNo(this.#context, question)) ? { ...request, takeOver: true } : undefined;
  }

  async #askSudoPassword(request: JoinRequest, wasWrong: boolean): Promise<JoinRequest | undefined> {
    const retryPrefix = wasWrong ? "wrong password; " : "";
    const question = `${retryPrefix}sudo password of ${request.user} on ${request.host}: `;
    const sudoPassword = await this.#context.prompt(question, { hidden: true });
    return sudoPassword === undefined || sudoPassword === "" ? undefined : { ...request, sudoPassword };
  }

  /** Adds the keys that the user unlocks to the request. Returns undefined if no key was added. */
  async #addUnlockedKeys(request: JoinRequest, lockedKeys: readonly LockedKey[]): Promise<JoinRequest | undefined> {
    const { keyring } = (await import("#ssh/shell/user-logins.ts")).userLoginsOf(this.#context.env);
    const newKeys: string[] = [];
    for (const key of lockedKeys) {
      const privateKey = await keyring.unlock(key, this.askPassphrase);
      if (privateKey !== undefined && !request.identities.includes(privateKey)) newKeys.push(privateKey);
    }
    return newKeys.length === 0 ? undefined : { ...request, identities: [...newKeys, ...request.identities] };
  }

  readonly askPassphrase: AskPassphrase = (question, complaint) =>
    this.runExclusive(async () => {
      if (!this.#context.canPrompt)
        return await (await import("#ssh/keys/keyring.ts")).askOnTerminal(question, complaint);
      if (complaint !== undefined) printInfo(this.#context, complaint);
      return await this.#context.prompt(question, { hidden: true });
    });
}
