// Shortens a command to its program's name, because arguments often contain passwords. Events, the audit log and users
// with the viewer role get only this name. Pure.

/** Returns the first word of a command. Returns undefined unless it looks like a program: `PASSWORD=x psql` does not. */
export function programOf([first = ""]: readonly string[]): string | undefined {
  const [word = ""] = first.trim().split(/\s/, 1);
  return /^[\w./@+-]{1,200}$/.test(word) ? word : undefined;
}

/** Returns text like "pg_isready …", in which the dots stand for the arguments. */
export function describeCommand(argv: readonly string[]): string {
  const program = programOf(argv);
  if (program === undefined) return "a command";
  return argv.length === 1 && argv[0] === program ? program : `${program} …`;
}

/**
 * Shortens the command in an error of a container runtime, such as `exec: "psql -p secret": executable file not found`.
 * The runtime quotes only the first word, but after a mistake in the Compose file that word has the arguments too.
 */
export function withoutQuotedArguments(text: string): string {
  const [, word = ""] = /exec: "((?:[^"\\]|\\.)*)"/.exec(text) ?? [];
  if (!/\S\s+\S|=/.test(word)) return text;
  const shortened = text.replaceAll(word, describeCommand([word]));
  return `${shortened} (its first word is no program's name: write each argument as an item of its own, and variables under environment)`;
}
