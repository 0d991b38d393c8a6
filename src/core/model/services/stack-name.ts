// Validates stack names. The names of a stack's services, volumes and networks start with the stack's name. Pure.

import { DavitError } from "../../base/errors.ts";

const STACK_NAME = /^[a-z0-9][a-z0-9_-]{0,62}$/;

export function isStackName(name: string): boolean {
  return STACK_NAME.test(name);
}

/** Returns the name that a stack's file has for a service or volume: `web` for `shop_web`. */
export function nameInStack({ name, stack }: { readonly name: string; readonly stack?: string | undefined }): string {
  return stack !== undefined && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
}

/** Describes the rule, for the end of an error message. */
export const STACK_NAME_RULE = "use 1–63 characters of [a-z0-9_-], starting with a letter or digit";

/** Whether the text is a stack's name, or a prefix of a name followed by `*`, such as `shop-pr-*`. */
export function isStackPattern(text: string): boolean {
  return isStackName(text.replace(/\*$/, ""));
}

/** Whether a pattern covers the stack. Objects without a stack match no pattern. */
export function matchesStack(pattern: string, stack: string | undefined): boolean {
  if (stack === undefined) return false;
  return pattern.endsWith("*") ? stack.startsWith(pattern.slice(0, -1)) : stack === pattern;
}

/** Whether some stack matches both patterns. */
export function patternsOverlap(a: string, b: string): boolean {
  return matchesStack(a, b) || matchesStack(b, a);
}

/** The refusal of a token whose stack or pattern does not cover `stack`. */
export function otherStackError(
  token: { readonly name: string; readonly stack: string },
  stack: string | undefined,
  options: { readonly hint?: string } = {},
): DavitError {
  const target = stack === undefined ? "this request names no stack" : `this is ${stack}`;
  const message = `permission denied: the token '${token.name}' is for the stack ${token.stack}, but ${target}`;
  return new DavitError("forbidden", message, options);
}
