// Provides helpers for building API views: formatting of timestamps, and optional fields. Pure.

/** Formats a time as ISO 8601 in UTC, with milliseconds. */
export function toIsoTime(atMs: number): string {
  return new Date(atMs).toISOString();
}

/** Returns `{ [name]: value }`, or `{}` if the value is undefined. Spread it into a view to omit an absent field. */
export function optionalField<Name extends string, Value>(
  name: Name,
  value: Value | undefined,
): { readonly [Key in Name]?: Value } {
  return (value === undefined ? {} : { [name]: value }) as { readonly [Key in Name]?: Value };
}
