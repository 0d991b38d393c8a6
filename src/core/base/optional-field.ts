// Builds objects whose optional fields are absent instead of undefined, as stored records and API views need. Pure.

/** Returns `{ [name]: value }`, or `{}` if the value is undefined. Spread it into an object. */
export function optionalField<Name extends string, Value>(
  name: Name,
  value: Value | undefined,
): { readonly [Key in Name]?: Value } {
  return (value === undefined ? {} : { [name]: value }) as { readonly [Key in Name]?: Value };
}
