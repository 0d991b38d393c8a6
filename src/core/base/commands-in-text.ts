// A command in one of davit's messages stands in backticks. So it is known where it ends, whatever the sentence around it
// says, also after the message was stored or sent. The terminal keeps it on one line, the dashboard offers it for
// copying, and the filter for confined tokens replaces it whole. Pure.

/** The text of a command is without its backticks. */
export type TextPart = { readonly kind: "text" | "command"; readonly text: string };

/** Double quotes and square brackets hold a user's values. A bracket after an escape character sets a colour. */
const USERS_VALUE = String.raw`"(?:[^"\\\n]|\\.)*"|(?<!\x1b)\[[^[\]\n]*\]`;
/** A value that `quoteWord` has quoted may hold a backtick. */
const COMMAND = String.raw`(?:[^\x60'\\\n]|\\.|'[^'\n]*')+`;
const VALUE_OR_COMMAND = new RegExp(`${USERS_VALUE}|\`(${COMMAND})\``, "g");

export function splitAtCommands(text: string): readonly TextPart[] {
  const parts: TextPart[] = [];
  let end = 0;
  for (const { 0: marked, 1: command, index } of text.matchAll(VALUE_OR_COMMAND)) {
    if (command === undefined) continue;
    parts.push({ kind: "text", text: text.slice(end, index) }, { kind: "command", text: command });
    end = index + marked.length;
  }
  return [...parts, { kind: "text", text: text.slice(end) }];
}

/** Replaces each command, with its backticks, unless `replace` returns undefined. */
export function replaceCommands(text: string, replace: (command: string) => string | undefined): string {
  if (!text.includes("`")) return text;
  return text.replaceAll(VALUE_OR_COMMAND, (marked, command?: string) => (command && replace(command)) ?? marked);
}

export function isDavitCommand(command: string): boolean {
  return /^(sudo )?davit /.test(command);
}

/**
 * Returns the text as a terminal shows it: a command that runs davit, also in a pipeline, can be pasted as it stands.
 * Other backticks stay, because they may be part of a program's output.
 */
export function withBareDavitCommands(text: string): string {
  return replaceCommands(text, (command) => (command.split(" | ").some(isDavitCommand) ? command : undefined));
}

/** Returns one command that runs these in order, and stops at the first that fails. */
export function inOneLine(commands: readonly string[]): string {
  return commands.length === 0 ? "" : `\`${commands.join(" && ")}\``;
}
