// Parses label and environment variable arguments. `key=value` sets a label, and `key-` removes it. Pure.

import { DavitError } from "#core/base/errors.ts";

/** Parses key=value arguments. Throws `invalid_input`. */
export function parseLabels(texts: readonly string[]): Readonly<Record<string, string>> {
  const labels: Record<string, string> = {};
  for (const [key, value] of Object.entries(parseLabelChanges(texts))) {
    if (value === null)
      throw new DavitError("invalid_input", `'${key}-' removes a label, but a new node has none: write ${key}=value`);
    labels[key] = value;
  }
  return labels;
}

/**
 * Parses `key=value` and `key-` arguments. A label that is to be removed gets the value `null`. Throws `invalid_input`.
 */
export function parseLabelChanges(texts: readonly string[]): Readonly<Record<string, string | null>> {
  const changes: Record<string, string | null> = {};
  for (const text of texts) {
    const match = /^([^=\s]+)=(.*)$/.exec(text) ?? /^([^=\s]+)-$/.exec(text);
    if (match?.[1] === undefined)
      throw new DavitError("invalid_input", `'${text}' is not a label: write 'key=value', or 'key-' to remove one`);
    changes[match[1]] = match[2] ?? null;
  }
  return changes;
}

/**
 * Parses changes to environment variables. Each of the `assignments` has the form `NAME=value`. Each name in
 * `namesToRemove` gets the value `null`. Throws `invalid_input`.
 */
export function parseVariables(
  assignments: readonly string[],
  namesToRemove: readonly string[],
): Readonly<Record<string, string | null>> {
  const changes: Record<string, string | null> = {};
  for (const text of assignments) {
    const separatorIndex = text.indexOf("=");
    if (separatorIndex < 1) throw new DavitError("invalid_input", `'${text}' is not a variable: write NAME=value`);
    changes[text.slice(0, separatorIndex)] = text.slice(separatorIndex + 1);
  }
  for (const name of namesToRemove) {
    if (name === "" || name.includes("="))
      throw new DavitError("invalid_input", `'${name}' is not the name of a variable: write --env-rm NAME`);
    changes[name] = null;
  }
  return changes;
}
