// Defines the usual kinds of flags, so that a command states only what is special about each of its own. `placeholder`
// stands for the value in the help, and `brief` is the flag's description there. Pure.

import { DavitError } from "#core/base/errors.ts";

/** A flag without a value, which is off by default. */
export const booleanFlag = (brief: string) => ({ kind: "boolean", brief, default: false }) as const;

/** An optional flag whose value `parse` checks and converts. */
export const parsedFlag = <Value>(placeholder: string, parse: (text: string) => Value, brief: string) =>
  ({ kind: "parsed", parse, optional: true, placeholder, brief }) as const;

/** An optional flag with a text value. */
export const stringFlag = (placeholder: string, brief: string) => parsedFlag(placeholder, String, brief);

/** Like `stringFlag`, but may be given several times. */
export const repeatableFlag = (placeholder: string, brief: string) =>
  ({ ...stringFlag(placeholder, brief), variadic: true }) as const;

/** Returns a parser for a number that counts from 1. `what` ends its error, as "a run" does. */
export function ordinalParser(what: string): (text: string) => number {
  return (text) => {
    if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
    throw new DavitError("invalid_input", `'${text}' is not the number of ${what}`);
  };
}
