// Reports that a command may not be meant for its stack: as a warning, a question or a refusal.

import { DavitError } from "#core/base/errors.ts";
import type { YesFlag } from "../../base/consent.ts";
import { askYesNo, type CliContext, printInfo } from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";

export type Conflict = {
  readonly stack: string;
  readonly verb: string;
  readonly reason: string;
  readonly hint: string;
};

export function warn(context: CliContext, { stack, reason, hint }: Conflict): true {
  printInfo(context, `warning: stack ${stack} ${reason}\nhint: ${hint}`);
  return true;
}

export function refusal({ stack, verb, reason, hint }: Conflict): DavitError {
  return new DavitError("conflict", `cannot ${verb} ${stack}, which ${reason}`, { hint });
}

export async function ask(context: CliContext, conflict: Conflict, question: string): Promise<boolean> {
  if (!context.canPrompt) throw refusal(conflict);
  warn(context, conflict);
  if (await askYesNo(context, question)) return true;
  printInfo(context, "nothing was changed");
  context.process.exitCode = EXIT.failed;
  return false;
}

/** With --yes, a command decides as it does without a terminal: it warns, or refuses to touch another project's stack. */
export function unlessYes(context: CliContext, { yes }: Partial<YesFlag>): CliContext {
  return yes === true ? { ...context, canPrompt: false } : context;
}
