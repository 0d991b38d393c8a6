// Quotes strings for HAProxy's configuration file. Pure.

/**
 * Quotes any text as a single argument. Line breaks become spaces, because they would end the line even inside quotes.
 */
export function quoteWord(text: string): string {
  return text
    .replace(/\r\n?|\n/g, " ")
    .split("'")
    .map((part) => (part === "" ? "" : `'${part}'`))
    .join("\\'")
    .replace(/^$/, "''");
}

/**
 * Like `quoteWord`, for arguments that HAProxy reads as a log-format string. Percent signs are doubled so that they
 * stay literal.
 */
export function quoteLogFormat(text: string): string {
  return quoteWord(text.replaceAll("%", "%%"));
}
