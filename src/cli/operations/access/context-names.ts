// Checks the name of a new context, and whether later commands will really use it.

import { DavitError } from "#core/base/errors.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { DEFAULT_CONTEXT } from "../../connection/saved-contexts.ts";

const CONTEXT_NAME = /^[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}$/;

export function checkContextName(name: string): void {
  if (!CONTEXT_NAME.test(name) || name === DEFAULT_CONTEXT)
    throw new DavitError("invalid_input", `'${name}' is not a valid name for a context`, {
      hint: `use up to 63 letters, digits, dots, - and _. '${DEFAULT_CONTEXT}' means the cluster of \`davit init\`, or the coordinator on this machine`,
    });
}

export function warnIfEnvOverridesContext(context: CliContext): void {
  const variable = ["DAVIT_HOST", "DAVIT_CONTEXT", "DAVIT_DATA_DIR"].find((name) => context.env[name]);
  if (variable === undefined) return;
  printInfo(context, `warning: ${variable} is set in this shell and chooses the cluster instead: unset ${variable}`);
}
