// Suggests the intended name for a mistyped one. Pure.

/** Returns the end of a message that suggests these names, or "" without any. */
export function didYouMean(...names: readonly (string | undefined)[]): string {
  return names[0] === undefined ? "" : `; did you mean ${names.join(" or ")}?`;
}

/** Removes the suggestions that have an unwanted name. The pattern is made by `didYouMean`, so it fits any wording. */
export function withoutSuggestions(text: string, isUnwanted: (name: string) => boolean): string {
  return text.replaceAll(SUGGESTION, (match, names: string) => (names.split(" ").some(isUnwanted) ? "" : match));
}

const SUGGESTION = new RegExp(
  RegExp.escape(didYouMean("NAMES")).replace("NAMES", String.raw`(\S+(?: \w+ \S+)*?)`),
  "g",
);

/**
 * Returns the candidate with the smallest edit distance to `name`. The distance may be at most `maxDistance`, and at
 * most half of the candidate's length. Returns undefined if no candidate is close enough.
 */
export function closestMatch(name: string, candidates: Iterable<string>, maxDistance = 2): string | undefined {
  let best: { readonly name: string; readonly distance: number } | undefined;
  for (const candidate of candidates) {
    // This check also keeps a very long input from costing much time.
    if (Math.abs(name.length - candidate.length) > maxDistance) continue;
    const distance = editDistance(name, candidate);
    if (
      distance <= Math.min(maxDistance, Math.floor(candidate.length / 2)) &&
      (best === undefined || distance < best.distance)
    )
      best = { name: candidate, distance };
  }
  return best?.name;
}

function editDistance(a: string, b: string): number {
  let previousRow = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (let row = 1; row <= a.length; row++) {
    const currentRow = [row];
    for (let column = 1; column <= b.length; column++) {
      const substitution = (previousRow[column - 1] ?? 0) + (a[row - 1] === b[column - 1] ? 0 : 1);
      currentRow.push(Math.min(substitution, (previousRow[column] ?? 0) + 1, (currentRow[column - 1] ?? 0) + 1));
    }
    previousRow = currentRow;
  }
  return previousRow[b.length] ?? 0;
}
