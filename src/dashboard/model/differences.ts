// Specifications as lists of settings, and the settings in which two of them differ. Pure.

export type Difference = {
  readonly path: string;
  readonly before: string | undefined;
  readonly after: string | undefined;
};

/** Every value by its path: "container.image", "ports.0.target". A list of plain values is one value. */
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
