// Defines a row of the key table, which has one row per Compose key. A row holds the support level, a note, the merge
// rule, and the spec field that the key maps to.

import type {
  ContainerSpec,
  PlacementSpec,
  EndpointSpec,
  RuntimeOptions,
  ServiceSpec,
  TaskTemplate,
} from "#core/model/services/service-spec.ts";
import type { MergeRule } from "../tree/merge.ts";
import type { ComposeNode } from "../tree/node.ts";
import type { KeySupport, RowsByPath, SupportLevel } from "./key-support.ts";
import type { ComposeReader } from "./reader.ts";

/** Reads the value of a key. If it returns undefined, the field is omitted. */
export type FieldReader<Value> = (reader: ComposeReader, node: ComposeNode, path: string) => Value | undefined;

/** The name of a spec field and the function that reads its value. */
type FieldOf<Spec> = { readonly [Name in keyof Spec]-?: readonly [Name, FieldReader<Spec[Name]>] }[keyof Spec];

/** The field that a key maps to. The property name says which part of the service spec contains it. */
type FieldMappings = {
  readonly runtime?: FieldOf<RuntimeOptions>;
  readonly container?: FieldOf<ContainerSpec>;
  readonly template?: FieldOf<TaskTemplate>;
  readonly placement?: FieldOf<PlacementSpec>;
  /** The service's endpoint settings, which the spec stores under `reach`. */
  readonly reach?: FieldOf<EndpointSpec>;
  readonly spec?: FieldOf<ServiceSpec>;
};
export type SpecPart = keyof FieldMappings;

/** Without a `merge` rule, mappings are merged, lists are appended, and the later scalar wins. */
type RowOptions = FieldMappings & { readonly merge?: MergeRule };

export type KeyRow = KeySupport & RowOptions;
export type KeyTable = RowsByPath<KeyRow>;

/** The path of `x-davit` in the table of Compose keys. The star stands for any service name. */
export const X_DAVIT_PATH = "services.*.x-davit";

/** Builds a row of the key table. */
export function keyRow(support: SupportLevel, note = "", options: RowOptions = {}): KeyRow {
  return { support, note, ...options };
}

/**
 * Gives the same row to several keys of one parent. `names` is separated by spaces:
 * `rowsForChildKeys("services.*.healthcheck", row, "interval timeout")`.
 */
export function rowsForChildKeys(parent: string, row: KeyRow, names: string): KeyTable {
  return Object.fromEntries(names.split(" ").map((name) => [`${parent}.${name}`, row]));
}
