// Adapts the types that Docker generates from its API's schema to the JSON that really arrives. Only types are imported,
// so the binary has none of that package.

/**
 * Makes all fields read-only. A list of words becomes any text, because the schema lacks some that Docker sends, and
 * each release adds more. A field without a type becomes an object.
 */
export type Json<Schema> = unknown extends Schema
  ? object
  : Schema extends string | Date
    ? string
    : Schema extends object
      ? { readonly [Field in keyof Schema]: Json<Schema[Field]> }
      : Schema;

/** In the schema, nearly all fields are optional. Docker sends the fields `Sent` always. */
export type Always<Schema, Sent extends keyof Schema> = Json<Schema> & {
  readonly [Field in Sent]-?: Json<NonNullable<Schema[Field]>>;
};

/** Go writes null for the lists and maps `Empty` if they have no entries, which the schema does not say. */
export type WithNull<Fields, Empty extends keyof Fields> = Omit<Fields, Empty> & {
  readonly [Field in Empty]?: Exclude<Fields[Field], undefined> | null;
};
