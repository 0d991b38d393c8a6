// Generates the exit codes and the commands in docs/cli.md from their definitions, and checks that the file is current.
// The text above the marker is written by hand. After a change, run: npx bun --bun run vitest run test/cli/reference -u

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { EXIT } from "#cli/base/exit-codes.ts";
import { argumentRows, usageOf } from "#cli/help/help.ts";
import { UP_HELP } from "#coordinator/base/options.ts";
import { wrapWords } from "../../scripts/wrap-words.ts";
import { type CommandEntry, type FlagEntry, flagsOf, visibleCommands } from "./command-tree.ts";

const PAGE = join(import.meta.dirname, "../../docs/cli.md");
const MARKER = "<!-- generated from src/cli by test/cli/reference.test.ts -->";

const EXIT_MEANINGS: readonly (readonly [code: number, meaning: string])[] = [
  [EXIT.ok, "done"],
  [EXIT.failed, "failed; the reason is on standard error"],
  [EXIT.usage, "invalid arguments or input; nothing was changed"],
  [EXIT.notFound, "not found, or the name or ID is not unique"],
  [
    EXIT.conflict,
    "already exists, in use, changed by somebody else in the meantime, or [lacks your consent](dangers.md)",
  ],
  [EXIT.unavailable, "the coordinator does not answer, or the command timed out"],
  [EXIT.notConverged, "the rollout failed, or no node can run a task"],
  [EXIT.detached, "stopped with Ctrl-C; the change continues in the background"],
];

/** Commands whose job another command does too, with the name that the manual teaches. */
const SYNONYMS: ReadonlyMap<string, string> = new Map([
  ["stack ps", "ps"],
  ["stack rm", "down"],
  ["stack rollback", "rollback"],
  ["service ps", "ps"],
  ["service logs", "logs"],
  ["service scale", "scale"],
  ["service restart", "restart"],
  ["service exec", "exec"],
]);
/** A flag is explained once if this many commands explain it with the same words. */
const MIN_SHARING_COMMANDS = 2;
/** Descriptions of arguments that add nothing to the placeholder and to the page's rule for names and IDs. */
const OBVIOUS_ARGUMENT = /^(name, ID or start of the ID|names( or IDs)?|(the \w+'s name|names? of (the |a )?\w+))$/;

const commands = visibleCommands();
const sharedFlags = findSharedFlags();

test("docs/cli.md matches the current commands, flags and exit codes", async () => {
  const [handwritten = ""] = readFileSync(PAGE, "utf8").split(MARKER);
  const described = commands.filter(({ name }) => !SYNONYMS.has(name));
  const groups = Map.groupBy(described, ({ name }) => name.split(" ")[0]);
  const parts = [
    handwritten + MARKER,
    "## Exit codes",
    table(["code", "meaning"], EXIT_MEANINGS),
    "`exec` and `run` end with the exit code of the command that they ran.",
    "## Shared flags",
    "Below, a command lists these flags by name only. Where it describes one itself, that description applies.",
    codeBlock(columns(sharedFlags.map(({ usage, text }) => [usage, text]))),
    "## Commands",
    ...[...groups].flatMap(([group, entries]) => [`### davit ${group}`, codeBlock(entries.map(describe).join("\n\n"))]),
    "## Synonyms",
    table(["command", "does the job of", "its flags"], commands.flatMap(synonymRow)),
  ];
  await expect(`${parts.join("\n\n")}\n`).toMatchFileSnapshot(PAGE);
});

test("every synonym and the command that it stands for exist", () => {
  expect(commands.map(({ name }) => name)).toEqual(expect.arrayContaining([...SYNONYMS].flat()));
});

function visibleFlags({ command }: CommandEntry): readonly FlagEntry[] {
  return flagsOf(command).filter(({ isHidden }) => !isHidden);
}

/** Of the flags with one name, only those with the most common description count as shared. */
function findSharedFlags(): readonly FlagEntry[] {
  const byName = Map.groupBy(commands.flatMap(visibleFlags), ({ names }) => names.at(-1));
  return [...byName.values()]
    .map((flags) => [...Map.groupBy(flags, ({ usage, text }) => `${usage} ${text}`).values()])
    .map((variants) => variants.toSorted((a, b) => b.length - a.length)[0] ?? [])
    .flatMap((uses) => (uses.length < MIN_SHARING_COMMANDS ? [] : uses.slice(0, 1)))
    .toSorted((a, b) => (a.usage < b.usage ? -1 : 1));
}

function isShared(flag: FlagEntry): boolean {
  return sharedFlags.some(({ usage, text }) => usage === flag.usage && text === flag.text);
}

/** The flags stand before the arguments, because `exec` and `run` pass on whatever follows the service. */
function synopsis({ name, command }: CommandEntry, flags: readonly string[] = []): string {
  const words = usageOf(["davit", name], command).split(" ");
  return wrapWords(
    words.flatMap((word) => (word === "[FLAGS]" ? flags : word)),
    "      ",
  );
}

function describe(entry: CommandEntry): string {
  const { name, command } = entry;
  // The coordinator parses its options itself, so the command tree does not have them.
  if (name === "up") return `davit up\n  ${command.brief}\n${UP_HELP.match(/^ {2}(--| +\S).*$/gm)?.join("\n")}`;
  const flags = visibleFlags(entry);
  const shared = flags.filter(isShared).map(({ names }) => `[${names.join("|")}]`);
  const rows = [
    ...argumentRows(command).filter(([, text]) => !OBVIOUS_ARGUMENT.test(text)),
    ...flags
      .filter((flag) => !isShared(flag))
      .map(({ names, usage, text }) => [[...names.slice(0, -1), usage].join("|"), text] as const),
  ];
  const lines = [synopsis(entry, shared), `  ${command.brief}`, columns(rows, "  ")];
  return lines.join("\n").trimEnd();
}

function synonymRow(entry: CommandEntry): readonly (readonly string[])[] {
  const taught = SYNONYMS.get(entry.name);
  if (taught === undefined) return [];
  const flags = visibleFlags(entry).map(({ names }) => `\`${names.at(-1)}\``);
  return [[`\`${synopsis(entry).replaceAll("|", "\\|")}\``, `\`davit ${taught}\``, flags.join(" ")]];
}

function columns(rows: readonly (readonly [name: string, text: string])[], indent = ""): string {
  const width = Math.max(...rows.map(([name]) => name.length));
  return rows
    .map(([name, text]) => `${indent}${name.padEnd(width)}  ${text.replace("can be repeated", "repeatable")}`)
    .join("\n");
}

function codeBlock(text: string): string {
  return `\`\`\`\n${text}\n\`\`\``;
}

function table(head: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  return [head, head.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}
