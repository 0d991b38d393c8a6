// Finds changes between two OpenAPI documents that would break a client of the earlier release. The functions are pure.

type Json = Readonly<Record<string, unknown>>;
type Schema = Json & {
  readonly $ref?: string;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly enum?: readonly unknown[];
  readonly additionalProperties?: Schema | boolean;
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly allOf?: readonly Schema[];
};
type Operation = {
  readonly parameters?: readonly { readonly name: string; readonly in: string; readonly required?: boolean }[];
  readonly requestBody?: { readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly content?: Content }>>;
};
type Content = Readonly<Record<string, { readonly schema: Schema }>>;
export type Document = {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
};

/**
 * Returns the operations, parameters and fields of `before` that `after` lacks, and the request fields that only
 * `after` requires.
 */
export function lostFields(before: Document, after: Document): readonly string[] {
  const had = fieldsOf(before);
  const has = fieldsOf(after);
  const lost = [...had.names].filter((name) => !has.names.has(name)).map((name) => `lost: ${name}`);
  const isNewField = (name: string): boolean => !had.names.has(name);
  // A new optional object, or a new kind of object, may have required fields of its own.
  const demanded = [...has.demanded].filter(
    (name) => !had.demanded.has(name) && !isNewField(name.slice(0, name.lastIndexOf("."))),
  );
  return [...lost, ...demanded.map((name) => `demanded: ${name}`)];
}

type Fields = { readonly names: Set<string>; readonly demanded: Set<string> };

function fieldsOf(document: Document): Fields {
  const fields: Fields = { names: new Set(), demanded: new Set() };
  for (const [path, operations] of Object.entries(document.paths))
    for (const [method, operation] of Object.entries(operations)) {
      const name = `${method.toUpperCase()} ${path}`;
      fields.names.add(name);
      // Headers are skipped, because an unknown header is not an error.
      for (const parameter of (operation.parameters ?? []).filter((each) => each.in !== "header"))
        fields.names.add(`${name} ${parameter.in} ${parameter.name}`);
      for (const [type, { schema }] of Object.entries(operation.requestBody?.content ?? {}))
        addFields(document, schema, `${name} ${type} request`, fields, []);
      for (const [status, { content }] of Object.entries(operation.responses))
        for (const [type, { schema }] of Object.entries(content ?? {}))
          addFields(document, schema, `${name} ${type} ${status}`, fields, []);
    }
  return fields;
}

function addFields(document: Document, schema: Schema, at: string, fields: Fields, within: readonly string[]): void {
  fields.names.add(at);
  if (schema.$ref !== undefined) {
    const name = schema.$ref.split("/").at(-1) ?? "";
    const named = document.components.schemas[name];
    // A recursive schema has already been visited further up.
    if (named !== undefined && !within.includes(name)) addFields(document, named, at, fields, [...within, name]);
    return;
  }
  for (const part of [...(schema.anyOf ?? []), ...(schema.oneOf ?? []), ...(schema.allOf ?? [])])
    addFields(document, part, at, fields, within);
  for (const [name, property] of Object.entries(schema.properties ?? {}))
    addFields(document, property, `${at}.${name}`, fields, within);
  const kind = kindOf(schema);
  fields.names.add(`${at}${kind}`);
  for (const name of schema.required ?? []) if (at.includes(" request")) fields.demanded.add(`${at}${kind}.${name}`);
  if (schema.items !== undefined) addFields(document, schema.items, `${at}[]`, fields, within);
  if (typeof schema.additionalProperties === "object")
    addFields(document, schema.additionalProperties, `${at}.*`, fields, within);
}

/** Returns the discriminator of a union member, such as `(volume)` if `kind` can have only that value. */
function kindOf({ properties }: Schema): string {
  const kinds = properties?.["kind"]?.enum ?? [];
  return kinds.length === 1 ? `(${String(kinds[0])})` : "";
}
