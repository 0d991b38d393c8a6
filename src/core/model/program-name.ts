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
