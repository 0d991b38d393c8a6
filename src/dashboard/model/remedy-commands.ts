// Finds the commands in the text of a remedy, so that the page can offer them for copying. Pure.

import { DAVIT_COMMANDS, PROSE } from "#client/command-words.ts";

const START = `(?:sudo )?(?:davit (?:${DAVIT_COMMANDS})|systemctl|journalctl|docker system|df -h)`;
const WORD = String.raw`(?:(?<=[ ='])'[^']*'|\\'|[^\s'().,;:]|[.,:](?=[^\s)']))+`;
const ARGUMENTS = String.raw`(?: (?!&&|(?:${PROSE})(?:[\s,;:)]|\.?$|\. ))${WORD})*`;
/** Double quotes and square brackets hold a user's values, so the search skips them. */
const COMMAND = new RegExp(String.raw`"[^"]*"|\[[^\]]*\]|(?<![^\s('])(${START}(?![\w-])${ARGUMENTS})`, "g");

export type RemedyPart = { readonly kind: "text" | "command"; readonly text: string };

/** Together, the parts are the remedy's text. */
export function splitRemedy(remedy: string): readonly RemedyPart[] {
  const parts: RemedyPart[] = [];
  let end = 0;
  for (const { 1: command, index } of remedy.matchAll(COMMAND)) {
    if (command === undefined || runsOtherPrograms(command)) continue;
    parts.push({ kind: "text", text: remedy.slice(end, index) }, { kind: "command", text: command });
    end = index + command.length;
  }
  return [...parts, { kind: "text", text: remedy.slice(end) }];
}

/** davit quotes the values in its own commands, so such a text comes from somebody else. */
function runsOtherPrograms(command: string): boolean {
  return /[$&|`"]/.test(command.replaceAll(/\\.|'[^']*'/g, ""));
}
