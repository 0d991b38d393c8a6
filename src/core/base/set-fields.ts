// Builds a record with optional fields and flags. Such fields are absent if they are not set, so that equal records
// compare as equal.

/** Each optional field of `Value` may also be `undefined` or `false`. */
export type Settable<Value> = {
  readonly [Field in keyof Value]: undefined extends Value[Field] ? Value[Field] | false | undefined : Value[Field];
};

export function withSetFields<Value extends object>(fields: Settable<Value>): Value {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined && value !== false),
  ) as Value;
}
