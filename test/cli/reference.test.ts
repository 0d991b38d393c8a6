// Generates the exit codes and the commands in docs/cli.md from their definitions, and checks that the file is current.
// The text above the marker is written by hand. After a change, run: npx bun --bun run vitest run test/cli/reference -u

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { EXIT } from "#cli/base/exit-codes.ts";
import { usageOf } from "#cli/help/help.ts";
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

const commands = visibleCommands();

test("docs/cli.md matches the current commands, flags and exit codes", async () => {
  const [handwritten = ""] = readFileSync(PAGE, "utf8").split(MARKER);
  const described = commands.filter(({ name }) => !SYNONYMS.has(name));
  const parts = [
    handwritten + MARKER,
    "## Exit codes",
    table(["code", "meaning"], EXIT_MEANINGS),
    "`exec` and `run` end with the exit code of the command that they ran.",
    "## Commands",
    codeBlock(described.map(describe).join("\n\n")),
    "## Synonyms",
    table(["command", "does the job of"], commands.flatMap(synonymRow)),
  ];
  await expect(`${parts.join("\n\n")}\n`).toMatchFileSnapshot(PAGE);
});

test("every synonym and the command that it stands for exist", () => {
  expect(commands.map(({ name }) => name)).toEqual(expect.arrayContaining([...SYNONYMS].flat()));
});

function visibleFlags({ command }: CommandEntry): readonly FlagEntry[] {
  return flagsOf(command).filter(({ isHidden }) => !isHidden);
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
  if (name === "up") {
    const flags = (UP_HELP.match(/(?<=^ {2})--\S+( [A-Z][A-Z:@]+\b)?/gm) ?? []).map((flag) => `[${flag}]`);
    return `${wrapWords(["davit up", ...flags], "      ")}\n  ${command.brief}`;
  }
  const flags = visibleFlags(entry).map(({ names, usage }) => `[${[...names.slice(0, -1), usage].join("|")}]`);
  return `${synopsis(entry, flags)}\n  ${command.brief}`;
}

function synonymRow(entry: CommandEntry): readonly (readonly string[])[] {
  const taught = SYNONYMS.get(entry.name);
  if (taught === undefined) return [];
  return [[`\`${synopsis(entry).replaceAll("|", "\\|")}\``, `\`davit ${taught}\``]];
}

function codeBlock(text: string): string {
  return `\`\`\`\n${text}\n\`\`\``;
}

function table(head: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  return [head, head.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}
