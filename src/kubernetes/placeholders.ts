// Converts Swarm template placeholders in variables, such as {{.Node.Hostname}}, which davit expands for each task.
// Those with a matching pod field use the downward API; the others are returned as unsupported. Other text in braces
// belongs to the application and stays unchanged. Pure.

import { escapeDollars, type Value } from "./manifest.ts";

const PLACEHOLDER = /\{\{\s*\.([A-Za-z.]+)\s*\}\}/g;
const REFERENCE = /\(\{\{\s*\.([A-Za-z.]+)\s*\}\}/g;
/**
 * For each supported placeholder: the helper variable that embeds it in longer strings, and the pod field that holds
 * its value.
 */
const FIELDS: ReadonlyMap<string, readonly [variable: string, fieldPath: string]> = new Map([
  ["Node.Hostname", ["DAVIT_NODE_HOSTNAME", "spec.nodeName"]],
  ["Task.ID", ["DAVIT_TASK_ID", "metadata.uid"]],
  ["Task.Name", ["DAVIT_TASK_NAME", "metadata.name"]],
]);
const UNKNOWN: ReadonlySet<string> = new Set([
  "Service.ID",
  "Node.ID",
  "Node.Platform.OS",
  "Node.Platform.Architecture",
  "Task.Slot",
]);

export type Filled = {
  /** The `value` or `valueFrom` field of the variable. */
  readonly source: { readonly [key: string]: Value };
  /** Helper variables that must be defined before this one. */
  readonly before: readonly Value[];
  /** The placeholders that Kubernetes cannot expand. */
  readonly lost: readonly string[];
};

/** Returns the Swarm placeholders in a string, as they are written. Unrecognized names are skipped. */
export function placeholdersIn(text: string): readonly string[] {
  return [...text.matchAll(PLACEHOLDER)].flatMap(([whole, name = ""]) =>
    FIELDS.has(name) || UNKNOWN.has(name) || name === "Service.Name" ? [whole] : [],
  );
}

/** Converts the placeholders in the value of a variable. `serviceName` is the full name of the service. */
export function fillVariable(text: string, serviceName: string): Filled {
  const names = [...text.matchAll(PLACEHOLDER)].map(([whole, name = ""]) => [whole, name] as const);
  const lost = names.flatMap(([whole, name]) => (UNKNOWN.has(name) ? [whole] : []));
  const used = [...FIELDS].flatMap(([name, field]) => (names.some(([, found]) => found === name) ? [field] : []));
  const [only] = used;
  if (only !== undefined && used.length === 1 && names.length === 1 && names[0]?.[0] === text)
    return { source: { valueFrom: fieldRef(only[1]) }, before: [], lost };
  const named = text.replaceAll(PLACEHOLDER, (whole, name: string) => (name === "Service.Name" ? serviceName : whole));
  // Put "(" before each placeholder first, so that escapeDollars also doubles a dollar sign that directly precedes it.
  const value = escapeDollars(
    named.replaceAll(PLACEHOLDER, (whole, name: string) => (FIELDS.has(name) ? `(${whole}` : whole)),
  ).replaceAll(REFERENCE, (whole, name: string) => (FIELDS.has(name) ? `$(${FIELDS.get(name)?.[0]})` : whole));
  return { source: { value }, before: used.map(([name, path]) => ({ name, valueFrom: fieldRef(path) })), lost };
}

function fieldRef(fieldPath: string): Value {
  return { fieldRef: { fieldPath } };
}
