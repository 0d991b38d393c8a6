// Finds the davit command lines in the code blocks and code spans of a page, and checks their commands and flags against
// the real command tree. Arguments are not checked, because the manual uses placeholders for them.

import { prepareArguments } from "#cli/arguments/arguments.ts";
import { PAGES } from "#cli/help/pages.ts";
import { UP_HELP } from "#coordinator/base/options.ts";
import { reasonOf } from "#core/base/errors.ts";
import { flagsOf, ROOT_COMMAND, type Target } from "#test/cli/command-tree.ts";
import type { Source } from "#test/tidy/sources.ts";
import { readLines } from "./markdown.ts";

/** What may stand before a command: a prompt, a shell operator, a variable, sudo, ssh, or the start of a YAML step. */
const BEFORE = String.raw`(?:^\s*(?:[$-] )?|[|;(] ?|&& |\b(?:sudo|run:|script:|ssh \S+|[A-Z_]+=\S+) +)["']?`;
const COMMAND_LINE = new RegExp(String.raw`(?<=${BEFORE})(?:\S*/)?davit +(?=([^\n]*))`, "gm");
/** The end of a command: a comment, a shell operator, or the two spaces before a column of explanations. */
const AFTER = / {2}| [#|<>&]| 2>|[;)]/;
const PLACEHOLDER = /^([A-Z]|…|\.\.\.|\$|\[)/;
const GLOBAL_FLAGS = ["--help", "-h", "--help-all", "--version", "-v"];

/** Returns "path: command line: fault" for each command line that davit would not understand. */
export function commandFaults({ path, text }: Source): readonly string[] {
  return commandLinesIn(text).flatMap((line) => faultsOf(line).map((fault) => `${path}: davit ${line}: ${fault}`));
}

/** Returns what follows "davit" in each command line. Quoted values become one word. */
export function commandLinesIn(markdown: string): readonly string[] {
  const lines = readLines(markdown);
  const textOf = (isCode: boolean) => lines.map((line) => (line.isCode === isCode ? line.text : "")).join("\n");
  const blocks = textOf(true).replaceAll(/ *\\\n\s*/g, " ");
  const spans = [...textOf(false).matchAll(/`([^`]+)`/g)].map(([, span = ""]) =>
    span.replaceAll(/\s+/g, " ").replaceAll("\\|", "|"),
  );
  return [...[blocks, ...spans].join("\n").matchAll(COMMAND_LINE)].map(([, rest = ""]) => {
    const [line = ""] = rest.replaceAll(/"[^"]*"|'[^']*'/g, "VALUE").split(AFTER);
    return line.replace(/["'].*/, "").trim();
  });
}

function faultsOf(line: string): readonly string[] {
  // A synopsis writes optional flags as [-d|--detach].
  const words = line.split(" ").flatMap((word) => /^\[(-.*?)\]?$/.exec(word)?.[1]?.split("|") ?? word);
  if (words[0] === "up") return unknownFlags(words, [...(UP_HELP.match(/(?<=^ {2})--[\w-]+/gm) ?? []), "--help"]);
  if (words[0] === "help" && PAGES.has(words[1] ?? "")) return [];
  try {
    // The value is for a line that ends with --host or --context.
    const { args } = prepareArguments(/--(host|context)$/.test(line) ? [...words, "VALUE"] : words);
    return faultsBelow(ROOT_COMMAND, args.includes("--") ? args.slice(0, args.indexOf("--")) : args);
  } catch (error) {
    return [reasonOf(error)];
  }
}

function faultsBelow(target: Target, args: readonly string[]): readonly string[] {
  if (!("getAllEntries" in target))
    return unknownFlags(args, [...flagsOf(target).flatMap(({ names }) => names), "--help", "-h"]);
  const [word, ...rest] = args;
  if (word === undefined || PLACEHOLDER.test(word)) return [];
  if (word.startsWith("-")) {
    const defaultCommand = target.getDefaultCommand();
    return defaultCommand === undefined ? unknownFlags(args, GLOBAL_FLAGS) : faultsBelow(defaultCommand, args);
  }
  // Several commands of a group may be written as ls|rm.
  return word.split("|").flatMap((name) => {
    const entry = target.getAllEntries().find((one) => one.name["convert-camel-to-kebab"] === name);
    return entry === undefined ? [`there is no command ${name}`] : faultsBelow(entry.target, rest);
  });
}

function unknownFlags(args: readonly string[], known: readonly string[]): readonly string[] {
  return args
    .flatMap(
      (arg) =>
        /^--[\w-]+/.exec(arg)?.[0] ??
        /(?<=^-)[a-z]+/i
          .exec(arg)?.[0]
          .split("")
          .map((one) => `-${one}`) ??
        [],
    )
    .filter((flag) => !known.includes(flag))
    .map((flag) => `there is no flag ${flag}`);
}
