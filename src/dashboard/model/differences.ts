// Flattens specifications into lists of settings, and finds the settings in which two specifications differ. Pure.

export type Difference = {
  readonly path: string;
  readonly before: string | undefined;
  readonly after: string | undefined;
};

/**
 * Flattens a value into pairs of path and value, with paths such as "container.image" or "ports.0.target". An array of
 * primitives counts as one value.
 */
export function settingsOf(value: unknown, path = ""): readonly (readonly [path: string, value: string])[] {
  const isList = Array.isArray(value) && value.length > 0 && typeof value[0] !== "object";
  if (typeof value !== "object" || value === null || isList)
    return [[path.replace(/^\.(template\.)?/, ""), typeof value === "string" ? value : JSON.stringify(value)]];
  return Object.entries(value).flatMap(([key, inner]) => settingsOf(inner, `${path}.${key}`));
}

export function differences(before: unknown, after: unknown): readonly Difference[] {
  const [left, right] = [new Map(settingsOf(before)), new Map(settingsOf(after))];
  return [...new Set([...left.keys(), ...right.keys()])]
    .filter((path) => left.get(path) !== right.get(path))
    .map((path) => ({ path, before: left.get(path), after: right.get(path) }));
}
