// Gets the user's consent before a command does harm. A terminal shows the dangers and asks once, and a script needs
// --yes. A command creates one `Consent`, so that nothing is shown or asked twice. Each method throws `conflict` if it
// does not get the consent, so a declined command never ends with exit code 0.

import type { ConsentOption } from "#client/types.ts";
import type { DangerKind } from "#contract/base/constants.ts";
import { dangersError, dangersOf } from "#core/base/dangers.ts";
import { type Danger, DavitError } from "#core/base/errors.ts";
import { askYesNo, type CliContext, printInfo } from "./context.ts";
import { booleanFlag } from "./flags.ts";
import { toSingleLine } from "./sanitize.ts";

export const YES_FLAG = booleanFlag("do not ask, and agree to the dangers that davit finds");
export type YesFlag = { readonly yes: boolean };

/** Whoever wrote --yes meant their own stack and its data, and not their keys. These need an answer in a terminal. */
const NEED_AN_ANSWER: ReadonlySet<DangerKind> = new Set(["other_project", "mixed_data", "ssh_keys_sent"]);
/** A request is refused again only if the cluster has changed meanwhile. */
const MAX_REFUSALS = 5;

export class Consent {
  readonly #context: CliContext;
  readonly #flags: { readonly yes?: boolean; readonly dryRun?: boolean };
  readonly #agreed: Danger[] = [];
  /** A command that names several objects changes one after the other. */
  #outcome = "nothing was changed";

  /** With `dryRun`, dangers are only shown. */
  constructor(context: CliContext, flags: { readonly yes?: boolean; readonly dryRun?: boolean }) {
    this.#context = context;
    this.#flags = flags;
  }

  /** Asks only if there are new dangers: those that this machine has found, and those of a dry run. */
  async require(dangers: readonly Danger[] = []): Promise<void> {
    if (dangers.some((danger) => this.#isNew(danger))) await this.confirm("Go on anyway?", dangers);
  }

  /** For harm that the command's words name, as `down -v` does. A terminal always asks, and a script goes on. */
  async confirm(question: string, dangers: readonly Danger[] = []): Promise<void> {
    const { yes = false, dryRun = false } = this.#flags;
    const fresh = dangers.filter((danger) => this.#isNew(danger));
    const asks = this.#context.canPrompt && !yes && !dryRun;
    const takesYes = fresh.every(({ kind }) => !NEED_AN_ANSWER.has(kind));
    if (fresh.length > 0 && !asks && !dryRun && !(yes && takesYes))
      throw dangersError(fresh, takesYes ? "to go on anyway, add --yes" : undefined, this.#outcome);
    for (const { message, hint } of fresh)
      printInfo(this.#context, `danger: ${toSingleLine(message)}${yes && !dryRun ? "" : `\n  hint: ${hint}`}`);
    if (asks && !(await askYesNo(this.#context, question))) throw new DavitError("conflict", this.#outcome);
    this.#agreed.push(...fresh);
  }

  /** For a plan that davit has made and printed, as `prune` does. A terminal always asks, and a script needs --yes. */
  async approve(question: string, dangers: readonly Danger[] = []): Promise<void> {
    if (dangers.length === 0 && !this.#context.canPrompt && this.#flags.yes !== true && this.#flags.dryRun !== true)
      throw new DavitError("conflict", "nothing was changed: there is no terminal to ask in", {
        hint: "check the plan, then run the command again with --yes",
      });
    await this.confirm(question, dangers);
  }

  /** Sends a change with the consent so far. If the coordinator refuses it for dangers, asks and sends it again. */
  async send<Result>(send: (options: ConsentOption) => Promise<Result>): Promise<Result> {
    for (let refusals = 0; ; refusals++) {
      try {
        const result = await send({ consent: this.#agreed.flatMap(({ id }) => id ?? []) });
        this.#outcome = "nothing more was changed";
        return result;
      } catch (error) {
        if (refusals === MAX_REFUSALS || !dangersOf(error).some((danger) => this.#isNew(danger))) throw error;
        await this.require(dangersOf(error));
      }
    }
  }

  #isNew({ id, message }: Danger): boolean {
    return !this.#agreed.some((agreed) => (id === undefined ? agreed.message === message : agreed.id === id));
  }
}
