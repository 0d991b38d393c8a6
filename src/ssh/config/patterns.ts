// Matches the patterns of OpenSSH files (ssh_config(5), "PATTERNS"): `*`, `?` and a leading `!` for negation.

/**
 * Returns whether a text matches a pattern. `*` matches any characters and `?` matches one. All other characters,
 * including brackets, are literal.
 */
export function matchesPattern(pattern: string, text: string): boolean {
  const expression = pattern
    .replaceAll(/[.+^${}()|[\]\\]/g, String.raw`\$&`)
    .replaceAll("*", ".*")
    .replaceAll("?", ".");
  return new RegExp(`^${expression}$`, "s").test(text);
}

/** Returns whether a text matches at least one pattern in the list and none of the negated (`!`) patterns. */
export function matchesPatterns(patterns: readonly string[], text: string): boolean {
  const excluded = patterns.some((pattern) => pattern.startsWith("!") && matchesPattern(pattern.slice(1), text));
  return !excluded && patterns.some((pattern) => !pattern.startsWith("!") && matchesPattern(pattern, text));
}
