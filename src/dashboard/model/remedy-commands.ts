// Decides which commands in a remedy the page offers for copying. A remedy can repeat what a user or a program has
// written, so backticks alone are no reason. Pure.

import { isDavitCommand } from "#core/base/commands-in-text.ts";

const OTHER_COMMAND = /^(sudo )?(systemctl|journalctl|docker system|df) /;

export function isOfferedForCopying(command: string): boolean {
  // davit quotes the values in its own commands, so a shell's syntax outside of quotes comes from somebody else.
  return command
    .replaceAll(/\\.|'[^']*'/g, "")
    .split(" && ")
    .every((one) => (isDavitCommand(one) || OTHER_COMMAND.test(one)) && !/[$&|;()"]/.test(one));
}
