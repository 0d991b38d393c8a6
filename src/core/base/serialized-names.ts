// Translates between the names in the code and the names in stored or transmitted JSON, like Go's struct tags. A
// released format must keep its names, so a field that the code has renamed is listed in a table. Pure.

type Element<Value> = Value extends readonly (infer Item)[] ? Item : Value;

/**
 * A table of the fields of `Value` whose serialized name differs from their name in the code. Each entry is either the
 * serialized name, or an object with that name and a table for the nested fields. For an array, the nested table
 * applies to each item.
 */
export type SerializedNames<Value> = {
  readonly [Field in keyof Value]?:
    | string
    | { readonly name?: string; readonly fields: SerializedNames<Element<NonNullable<Value[Field]>>> };
};

type Table = Readonly<Record<string, string | { readonly name?: string; readonly fields: Table }>>;
type Renames = ReadonlyMap<string, { readonly name: string; readonly fields?: Renames }>;

/** Both functions return copies, with the fields in the same order. Fields that the table does not list stay as they are. */
export type NameTranslator<Value> = {
  readonly toSerialized: (value: Value) => unknown;
  readonly fromSerialized: (json: unknown) => Value;
};

export function createNameTranslator<Value>(names: SerializedNames<Value>): NameTranslator<Value> {
  const [outgoing, incoming] = [renamesOf(names as Table, false), renamesOf(names as Table, true)];
  return {
    toSerialized: (value) => renameFields(value, outgoing),
    fromSerialized: (json) => renameFields(json, incoming) as Value,
  };
}

function renamesOf(table: Table, isIncoming: boolean): Renames {
  return new Map(
    Object.entries(table).map(([codeName, entry]) => {
      const serializedName = typeof entry === "string" ? entry : (entry.name ?? codeName);
      const fields = typeof entry === "string" ? {} : { fields: renamesOf(entry.fields, isIncoming) };
      return isIncoming
        ? [serializedName, { name: codeName, ...fields }]
        : [codeName, { name: serializedName, ...fields }];
    }),
  );
}

function renameFields(value: unknown, renames: Renames | undefined): unknown {
  if (renames === undefined || renames.size === 0 || typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((item) => renameFields(item, renames));
  // Most values of large frames have no renamed field.
  if (!Object.keys(value).some((name) => renames.has(name))) return { ...value };
  return Object.fromEntries(
    Object.entries(value).map(([name, field]) => {
      const rename = renames.get(name);
      return [rename?.name ?? name, renameFields(field, rename?.fields)];
    }),
  );
}
