// Looks up a name that a user has chosen in a plain object, such as a node's labels. Pure.

/** With `record[name]`, a name such as `constructor` would find a function that every object inherits. */
export function ownValue<Value>(record: Readonly<Record<string, Value>> | undefined, name: string): Value | undefined {
  return record !== undefined && Object.hasOwn(record, name) ? record[name] : undefined;
}
