// Names the lines that an agent adds to the authorized_keys file of davit's user, for invited devices and for direct
// connections between nodes. Joins and upgrades write the same file, and must keep these lines.

export const ONE_TIME_KEY_COMMENT = "davit-one-time";

export function isOneTimeKeyLine(line: string): boolean {
  return line.endsWith(` ${ONE_TIME_KEY_COMMENT}`);
}
