// Converts Swarm template placeholders, such as {{.Node.Hostname}}, in environment variables. davit expands them for
// each task. If a pod field holds a placeholder's value, the export reads that field through the Kubernetes downward
// API. Placeholders that cannot be converted are returned as unsupported. Other text in braces belongs to the
// application and stays unchanged. Pure.

import { escapeDollars, type ManifestValue } from "../base/manifest.ts";

const PLACEHOLDER = /\{\{\s*\.([A-Za-z.]+)\s*\}\}/g;
const PLACEHOLDER_AFTER_PAREN = /\(\{\{\s*\.([A-Za-z.]+)\s*\}\}/g;
/**
 * Maps each supported placeholder to a helper environment variable and the pod field that holds its value. The helper
 * variable is needed when the placeholder is part of a longer string.
 */
const POD_FIELDS: ReadonlyMap<string, readonly [variable: string, fieldPath: string]> = new Map([
  ["Node.Hostname", ["DAVIT_NODE_HOSTNAME", "spec.nodeName"]],
  ["Task.ID", ["DAVIT_TASK_ID", "metadata.uid"]],
  ["Task.Name", ["DAVIT_TASK_NAME", "metadata.name"]],
]);
const UNSUPPORTED: ReadonlySet<string> = new Set([
  "Service.ID",
  "Node.ID",
  "Node.Platform.OS",
  "Node.Platform.Architecture",
  "Task.Slot",
]);

export type ExpandedVariable = {
  /** The `value` or `valueFrom` field of the variable. */
  readonly source: { readonly [key: string]: ManifestValue };
  /** Helper variables that must be defined before this variable. */
  readonly helpers: readonly ManifestValue[];
  /** The placeholders that Kubernetes cannot expand. */
  readonly unsupported: readonly string[];
};

/** Returns the Swarm placeholders in a string, as they are written. Unrecognized names are skipped. */
export function placeholdersIn(text: string): readonly string[] {
  return [...text.matchAll(PLACEHOLDER)].flatMap(([placeholder, name = ""]) =>
    POD_FIELDS.has(name) || UNSUPPORTED.has(name) || name === "Service.Name" ? [placeholder] : [],
  );
}

/** Converts the placeholders in the value of a variable. `serviceName` is the full name of the service. */
export function expandVariable(text: string, serviceName: string): ExpandedVariable {
  const matches = [...text.matchAll(PLACEHOLDER)].map(([placeholder, name = ""]) => [placeholder, name] as const);
  const unsupported = matches.flatMap(([placeholder, name]) => (UNSUPPORTED.has(name) ? [placeholder] : []));
  const usedFields = [...POD_FIELDS].flatMap(([name, field]) =>
    matches.some(([, matchedName]) => matchedName === name) ? [field] : [],
  );
  const [firstField] = usedFields;
  if (firstField !== undefined && usedFields.length === 1 && matches.length === 1 && matches[0]?.[0] === text)
    return { source: { valueFrom: fieldRef(firstField[1]) }, helpers: [], unsupported };
  const withServiceName = text.replaceAll(PLACEHOLDER, (placeholder, name: string) =>
    name === "Service.Name" ? serviceName : placeholder,
  );
  // Each placeholder becomes "$(NAME)" in two steps. First it gets a leading "(", so that `escapeDollars` also escapes
  // a literal "$" directly before it. After escaping, the "(" and the placeholder are replaced with "$(NAME)".
  const value = escapeDollars(
    withServiceName.replaceAll(PLACEHOLDER, (placeholder, name: string) =>
      POD_FIELDS.has(name) ? `(${placeholder}` : placeholder,
    ),
  ).replaceAll(PLACEHOLDER_AFTER_PAREN, (placeholder, name: string) =>
    POD_FIELDS.has(name) ? `$(${POD_FIELDS.get(name)?.[0]})` : placeholder,
  );
  return {
    source: { value },
    helpers: usedFields.map(([name, path]) => ({ name, valueFrom: fieldRef(path) })),
    unsupported,
  };
}

function fieldRef(fieldPath: string): ManifestValue {
  return { fieldRef: { fieldPath } };
}
