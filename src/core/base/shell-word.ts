// Quotes a word for a POSIX shell: for commands that davit runs over SSH, exports, or suggests in a hint. Pure.

const SAFE_WORD = /^[A-Za-z0-9_@%+=:,./-]+$/;

/** Handles every character except NUL, which an argv cannot contain. */
export function quoteWord(word: string): string {
  return SAFE_WORD.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`;
}
