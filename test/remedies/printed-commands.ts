// Finds the davit commands in the strings of the source, and gives them to the real parser of the command line. A value
// that is known only at run time becomes a placeholder, and both sides of a condition are tried.

import { ArgumentParseError, EnumValidationError, run, UnexpectedPositionalError } from "@stricli/core";
import { parseAst } from "vitest/node";
import { buildCli } from "#cli/app.ts";
import { prepareArguments } from "#cli/arguments/arguments.ts";
import type { CliContext } from "#cli/base/context.ts";
import { splitWords } from "#compose/values/values.ts";
import { isDavitCommand, splitAtCommands, type TextPart } from "#core/base/commands-in-text.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { Target } from "#test/cli/command-tree.ts";
import { commandFaults } from "#test/manual/command-lines.ts";
import type { Source } from "#test/tidy/sources.ts";

const APP = buildCli({ withStackTraces: false, asJson: false });
const VERBS = ("getAllEntries" in APP.root ? APP.root.getAllEntries() : []).map(
  ({ name }) => name["convert-camel-to-kebab"],
);
const COMMAND_START = new RegExp(String.raw`(?<![\w="-]|\| )davit (?:${VERBS.join("|")})(?![\w-])`, "g");
const IS_ONLY_COMMAND = new RegExp(String.raw`^(?:sudo )?${COMMAND_START.source}(?!.*(?:[.,;:] |\n))`);
/** The help and the API's description have their own layout. The tests of the manual check their commands. */
const HELP_FIELDS = ["docs", "brief", "fullDescription", "examples", "description", "summary", "customUsage"];
const VALUE = "VALUE";
const PLACEHOLDER = /[A-Z]{2}|…/;
const MAX_VARIANTS = 64;
/** After these words, a command is meant to be pasted. Elsewhere a sentence may only name it, without its arguments. */
const ASKS_TO_RUN = /(?:\b(?:[Rr]un|[Ss]ee|[Tt]hen)|:) $/;
/** "Run davit node add again" means the arguments that the user has typed before. */
const REPEATS = /^ again/;

export type PrintedCommand = { readonly text: string; readonly isToPaste: boolean };
type AstNode = { readonly type?: string; readonly [field: string]: unknown };

export function printedCommands(source: Source): readonly PrintedCommand[] {
  const commands = messagesOf(source).flatMap((parts) =>
    parts.flatMap(({ kind, text }, index) => {
      const isToPaste = ASKS_TO_RUN.test(parts[index - 1]?.text ?? "") && !REPEATS.test(parts[index + 1]?.text ?? "");
      // A string that is only a command is a part of a longer one, or a field of the API.
      if (kind === "text" && (parts.length > 1 || !IS_ONLY_COMMAND.test(text))) return [];
      return text
        .split(/ [|&]+ /)
        .filter(isDavitCommand)
        .map((command) => ({ text: command.replace(/^sudo /, ""), isToPaste }));
    }),
  );
  return [...new Map(commands.map((one) => [JSON.stringify(one), one])).values()];
}

/** Returns the beginning of each command that stands in a sentence without backticks. */
export function unmarkedCommands(source: Source): readonly string[] {
  return messagesOf(source)
    .flatMap((parts) => (parts.length === 1 && IS_ONLY_COMMAND.test(parts[0]?.text ?? "") ? [] : parts))
    .flatMap(({ kind, text }) => (kind === "text" ? (text.match(COMMAND_START) ?? []) : []));
}

function messagesOf({ path, text }: Source): readonly (readonly TextPart[])[] {
  if (!text.includes("davit ")) return [];
  return stringsIn(parseAst(text, { lang: path.endsWith("x") ? "tsx" : "ts" })).map(splitAtCommands);
}

function stringsIn(value: unknown): readonly string[] {
  if (typeof value !== "object" || value === null) return [];
  const node = value as AstNode;
  if (node.type === "CallExpression" && /(Flag|Argument)$/.test(String((node["callee"] as AstNode)["name"]))) return [];
  if (node.type === "Property" && HELP_FIELDS.includes(String((node["key"] as AstNode)["name"]))) return [];
  const own = node.type === "Literal" || node.type === "TemplateLiteral" ? variantsOf(node) : [];
  return [...own.filter((text) => text.includes("davit ")), ...Object.values(node).flatMap(stringsIn)];
}

function variantsOf(node: AstNode): readonly string[] {
  if (node.type === "Literal") return [typeof node["value"] === "string" ? node["value"] : VALUE];
  if (node.type === "ConditionalExpression")
    return [node["consequent"], node["alternate"]].flatMap((side) => variantsOf(side as AstNode));
  if (node.type !== "TemplateLiteral") return [VALUE];
  const expressions = node["expressions"] as readonly AstNode[];
  return (node["quasis"] as readonly { readonly value: { readonly cooked: string | null } }[]).reduce<
    readonly string[]
  >(
    (starts, { value }, index) => {
      const expression = expressions[index];
      const ends = expression === undefined ? [""] : variantsOf(expression);
      const cooked = value.cooked ?? "";
      // A value that is attached to a word adds flags or another sentence, or nothing.
      const isAttached = (start: string): boolean => /\w$/.test(start + cooked);
      return starts
        .flatMap((start) => ends.map((end) => start + cooked + (end === VALUE && isAttached(start) ? "" : end)))
        .slice(0, MAX_VARIANTS);
    },
    [""],
  );
}

/** Returns why the command line would refuse the command, without running it. */
export async function parseFaults({ text, isToPaste }: PrintedCommand): Promise<readonly string[]> {
  if (text.includes(`--${VALUE}`)) return [];
  const unknownWords = commandFaults({ path: "", text: `    ${text}` }).map((fault) => fault.split(": ").at(-1) ?? "");
  const words = splitWords(text.replace(/ [<>] .*/, ""))?.slice(1);
  if (words === undefined) return ["a quote is not closed"];
  // "help" and "up" have parsers of their own.
  if (unknownWords.length > 0 || !isToPaste || ["help", "up"].includes(words[0] ?? "")) return unknownWords;
  const { target, args } = route(APP.root, prepareArguments(words).args);
  if ("getAllEntries" in target) return [];
  const errors: Error[] = [];
  const exceptionWhileParsingArguments = (error: unknown): string => {
    errors.push(error as Error);
    return "";
  };
  const silent = { write: (): void => {} };
  await run(
    {
      ...APP,
      root: { ...target, loader: async () => () => {} },
      defaultText: { ...APP.defaultText, exceptionWhileParsingArguments },
    },
    args,
    { process: { stdout: silent, stderr: silent } } as unknown as CliContext,
  );
  return errors.filter((error) => !isAboutPlaceholder(error)).map(reasonOf);
}

function route(target: Target, args: readonly string[]): { readonly target: Target; readonly args: readonly string[] } {
  if (!("getAllEntries" in target)) return { target, args };
  const entry = target.getAllEntries().find(({ name }) => name["convert-camel-to-kebab"] === args[0]);
  return entry === undefined
    ? { target: target.getDefaultCommand() ?? target, args }
    : route(entry.target, args.slice(1));
}

function isAboutPlaceholder(error: Error): boolean {
  // A value may hold flags.
  if (error instanceof UnexpectedPositionalError) return error.input === VALUE;
  return (error instanceof ArgumentParseError || error instanceof EnumValidationError) && PLACEHOLDER.test(error.input);
}
