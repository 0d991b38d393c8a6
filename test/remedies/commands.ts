// Takes the davit commands out of a remedy's text, as a reader would. It needs no cluster, so lab tests can use it too.

import { expect } from "vitest";
import { buildCli } from "#cli/app.ts";
import { splitWords } from "#compose/values/values.ts";

const { root } = buildCli({ withStackTraces: false, asJson: false });

/** A command ends at punctuation, or before one of these words. */
const PROSE = "&&|again|and|first|for|if|in|lists|on|or|says|shows|tests|there|to|which|with";
const WORD = String.raw`(?:'[^']*'|\\'|[^\s'\x60().,;:]|[.,:](?=[^\s)'\x60]))+`;
const COMMAND = new RegExp(String.raw`\bdavit(?: (?!(?:${PROSE}|davit)(?:[\s,;:)]|\.?$|\. ))${WORD})+`, "g");
const PLACEHOLDER = /(?<=^|[=@])[A-Z][A-Z_]+$/;

/** Returns the text of each command. A sentence about davit, such as "davit tries again", is none. */
export function commandsIn(remedy: string): readonly string[] {
  const names = "getAllEntries" in root ? root.getAllEntries().map(({ name }) => name["convert-camel-to-kebab"]) : [];
  return (remedy.match(COMMAND) ?? []).filter((command) => names.includes(command.split(" ")[1] ?? ""));
}

/**
 * Returns the arguments that a shell would pass to davit. `values` replaces the placeholders for what only the user
 * knows, such as FILE. Any other placeholder fails the test.
 */
export function argumentsOf(command: string, values: Readonly<Record<string, string>> = {}): readonly string[] {
  expect(command.replaceAll(/'[^']*'/g, ""), "a shell would change this command").not.toMatch(/[*?$&|`]/);
  const words = splitWords(command.replace(/ > \S+$/, "")) ?? expect.fail(`a quote is not closed in: ${command}`);
  return words
    .slice(1)
    .map((word) => word.replace(PLACEHOLDER, (name) => values[name] ?? expect.fail(`${command} leaves ${name} open`)));
}

/** Returns the arguments of the remedy's command. Fails the test unless the remedy names exactly one. */
export function onlyCommandIn(remedy: string, values?: Readonly<Record<string, string>>): readonly string[] {
  const commands = commandsIn(remedy);
  expect(commands, `the commands in: ${remedy}`).toHaveLength(1);
  return argumentsOf(commands[0] ?? "", values);
}
