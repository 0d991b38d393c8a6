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
export function flattenSettings(value: unknown, path = ""): readonly (readonly [path: string, value: string])[] {
  const isPrimitiveArray = Array.isArray(value) && value.length > 0 && typeof value[0] !== "object";
  if (typeof value !== "object" || value === null || isPrimitiveArray)
    return [[path.replace(/^\.(template\.)?/, ""), typeof value === "string" ? value : JSON.stringify(value)]];
  return Object.entries(value).flatMap(([key, child]) => flattenSettings(child, `${path}.${key}`));
}

export function differences(before: unknown, after: unknown): readonly Difference[] {
  const [beforeSettings, afterSettings] = [new Map(flattenSettings(before)), new Map(flattenSettings(after))];
  return [...new Set([...beforeSettings.keys(), ...afterSettings.keys()])]
    .filter((path) => beforeSettings.get(path) !== afterSettings.get(path))
    .map((path) => ({ path, before: beforeSettings.get(path), after: afterSettings.get(path) }));
}
