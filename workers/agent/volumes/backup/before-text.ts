// Finds failures in a `before` text of several shell commands. A shell reports only the exit code of the last command,
// so a failed dump would go unnoticed. `set -e` would end the text early, and could leave out commands that the user
// relies on. So the text still runs to its end, but each command records its failure. Pure.

const FAILED = "davit_failed";
/** The line that a checked text writes last to standard error if one of its commands has failed. */
const FAILURE_LINE = /\n?davit: exit code (\d+) in line (\d+)\s*$/;

/** Escaped characters, quoted strings, simple substitutions and comments. Separators inside them do not count. */
const QUOTED = /\\.|'[^']*'|"(?:\\.|\$\([^()]*\)|[^"\\])*"|`[^`]*`|\$\([^()]*\)|\$\{[^{}]*\}|(?<=^|\s)#[^\n]*/gs;
/** One command, or a chain of commands with `&&`, `||` and `|`. */
const COMMAND = /[^\s;](?:(?:&&|\|)\s*|[^;\n])*/g;
/** Groups, here-documents, background commands, and quotes that `QUOTED` has not understood. */
const COMPLEX_SYNTAX = /[()'"`]|<<|(?<![&<>])&(?!&)/;
const CONTROL_WORD = /(^|[|&]\s*)(if|for|while|until|case|function|exit|exec|trap|[{!])(\s|$)/;
/** Commands that often fail without harm, such as the removal of a file that does not exist. */
const HARMLESS_COMMAND = /^(\[\[?|test|rm|rmdir|mkdir)\s/;

export type BeforeText = {
  readonly text: string;
  /** True if the text has several commands, but is too complex to check them. */
  readonly mayHideFailures: boolean;
};

/** Returns a text that does the same, and reports its first failed command for `findFailure`. */
export function withCheckedCommands(text: string): BeforeText {
  // The replacements keep the length, so that positions in `masked` apply to `text`.
  const masked = text.replaceAll(QUOTED, (part) => (/^(#|\\\n)/.test(part) ? " " : "_").repeat(part.length));
  const commands = [...masked.matchAll(COMMAND)].map(({ 0: command, index }) => ({
    command: command.trimEnd(),
    index,
  }));
  const hasChosenErrorHandling = /\bset\s+([-+][a-z]*e|[-+]o\s+errexit)/.test(masked);
  if (commands.length < 2 || hasChosenErrorHandling) return { text, mayHideFailures: false };
  if (
    /\$\{?\?|\$'/.test(text) ||
    COMPLEX_SYNTAX.test(masked) ||
    commands.some(({ command }) => CONTROL_WORD.test(command))
  )
    return { text, mayHideFailures: true };
  let checked = text;
  for (const { command, index } of commands.slice(0, -1).toReversed()) {
    if (HARMLESS_COMMAND.test(command) && !(command.includes("&&") && /^(rm|mkdir)/.test(command))) continue;
    const [end, line] = [index + command.length, text.slice(0, index).split("\n").length];
    checked = `${checked.slice(0, end)} || ${FAILED}="\${${FAILED}:-$? in line ${line}}"${checked.slice(end)}`;
  }
  const report = `trap '[ -z "$${FAILED}" ] || echo "davit: exit code $${FAILED}" >&2' EXIT`;
  return { text: `${FAILED}=; ${report}; ${checked}`, mayHideFailures: false };
}

/** Splits the standard error of a checked text into the description of its first failure and the user's output. */
export function findFailure(stderr: string): { readonly failure?: string; readonly output: string } {
  const [, exitCode, line] = FAILURE_LINE.exec(stderr) ?? [];
  const output = stderr.replace(FAILURE_LINE, "");
  return line === undefined
    ? { output }
    : { failure: `line ${line} of the 'before' text failed with exit code ${exitCode}`, output };
}
