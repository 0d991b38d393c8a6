// Renders the help of each command and command group: usage, description, arguments and flags.

import type { Command, RouteMap, StricliIntegration } from "@stricli/core";
import { flagName } from "../arguments/bad-arguments.ts";
import type { CliContext } from "../base/context.ts";
import { type Overview, OVERVIEWS } from "./overviews.ts";

type CommandHelp = Pick<Command<CliContext>, "brief" | "fullDescription" | "parameters">;
type GroupHelp = Pick<RouteMap<CliContext>, "brief" | "fullDescription" | "getAllEntries" | "getDefaultCommand">;
type Flag = NonNullable<CommandHelp["parameters"]["flags"]>[string];
type Row = readonly [name: string, text: string];

/** Flags that every command has. The code in `run.ts` removes `--host` and `--context` before the parser runs. */
const COMMON_FLAGS: readonly Row[] = [
  ["   --host ADDRESS", "the coordinator, such as ssh://user@host (default: DAVIT_HOST, or the current context)"],
  ["   --context NAME", "the cluster, by its name in davit context ls (default: DAVIT_CONTEXT)"],
  ["-h --help", "show this help"],
];

/** `commandPath` is the command as the user types it. `commonFlags` are listed after the command's own flags. */
export function renderHelp(
  commandPath: readonly string[],
  target: CommandHelp | GroupHelp,
  commonFlags: readonly Row[] = COMMON_FLAGS,
): string {
  const isGroup = "getAllEntries" in target;
  // A group with a default command takes that command's flags.
  const parameters = isGroup ? target.getDefaultCommand()?.parameters : target.parameters;
  const groupUsage = `${commandPath.join(" ")} ${parameters === undefined ? "COMMAND" : "[COMMAND] [FLAGS]"}`;
  const usage = isGroup ? groupUsage : usageOf(commandPath, target);
  const flags = Object.entries(parameters?.flags ?? {}).filter(([, flag]) => flag.hidden !== true);
  const aliases = parameters?.aliases ?? {};
  const commonRows = commonFlags.filter(([row]) => !flags.some(([name]) => row.includes(`${flagName(name)} `)));
  return [
    `USAGE\n  ${usage}`,
    target.fullDescription ?? target.brief,
    ...(isGroup ? [section("COMMANDS", commandRows(target))] : [section("ARGUMENTS", argumentRows(target))]),
    section("FLAGS", [...flags.map(([name, flag]) => flagRow(name, flag, aliases)), ...commonRows]),
    flags.some(([, flag]) => placeholderOf(flag) === " TIME")
      ? "TIME is a number with a unit, such as 90s, 5m, 1h or 2d."
      : "",
  ]
    .filter((part) => part !== "")
    .join("\n\n");
}

function renderOverview(group: string, { introduction, sections, closingLines }: Overview): string {
  const width = Math.max(...Object.values(sections).flatMap((rows) => Object.keys(rows).map((name) => name.length)));
  return [
    `USAGE\n  ${group} COMMAND`,
    introduction,
    ...Object.entries(sections).map(([title, rows]) => section(title, Object.entries(rows), width)),
    [...closingLines, "Another cluster: --host, --context", `All commands: ${group} --help --all`].join("\n"),
  ].join("\n\n");
}

/** Returns the help flags for the parser. A group that is called without a subcommand also shows its help. */
export function helpFlags(): Readonly<Record<string, StricliIntegration<CliContext>>> {
  const flag = (alias: "h" | "H"): StricliIntegration<CliContext> => ({
    flag: {
      brief: "show this help",
      aliases: [alias],
      global: true,
      defaultForRouteMap: alias === "h",
      hidden: alias === "H",
      run(_app, { result: { prefix, target } }) {
        const group = prefix.join(" ");
        const overview = alias === "H" ? undefined : OVERVIEWS.get(group);
        this.process.stdout.write(`${overview ? renderOverview(group, overview) : renderHelp(prefix, target)}\n`);
      },
    },
  });
  return { help: flag("h"), helpAll: flag("H") };
}

export function usageOf(commandPath: readonly string[], { parameters }: CommandHelp): string {
  const flags = Object.entries(parameters.flags ?? {});
  const required = flags
    .filter(([, flag]) => isRequired(flag))
    .map(([name, flag]) => `${flagName(name)}${placeholderOf(flag)}`);
  const optionalFlags = flags.length > required.length ? ["[FLAGS]"] : [];
  return [...commandPath, ...optionalFlags, ...required, ...argumentsOf(parameters.positional)].join(" ");
}

function argumentsOf(positional: CommandHelp["parameters"]["positional"]): readonly string[] {
  if (positional === undefined) return [];
  if (positional.kind === "tuple")
    return positional.parameters.map(({ placeholder = "VALUE", optional }) =>
      optional === true ? `[${placeholder}]` : placeholder,
    );
  const { placeholder = "VALUE" } = positional.parameter;
  return [(positional.minimum ?? 0) === 0 ? `[${placeholder}...]` : `${placeholder}...`];
}

function argumentRows({ parameters: { positional } }: CommandHelp): readonly Row[] {
  if (positional === undefined) return [];
  const parameters = positional.kind === "tuple" ? positional.parameters : [positional.parameter];
  return parameters.map(({ placeholder = "VALUE", brief }) => [placeholder, brief]);
}

function commandRows(group: GroupHelp): readonly Row[] {
  const visibleCommands = group.getAllEntries().filter(({ hidden }) => !hidden);
  return visibleCommands.map(({ name, target }) => [name["convert-camel-to-kebab"], target.brief]);
}

export function flagRow(name: string, flag: Flag, aliases: Readonly<Record<string, string>>): Row {
  const alias = Object.entries(aliases).find(([, aliasedFlag]) => aliasedFlag === name)?.[0];
  const notes = [
    ...("variadic" in flag && flag.variadic !== undefined && flag.variadic !== false ? ["can be repeated"] : []),
    ...(typeof defaultOf(flag) === "string" ? [`default: ${String(defaultOf(flag))}`] : []),
    ...(isRequired(flag) ? ["required"] : []),
  ];
  const text = `${flag.brief}${notes.length === 0 ? "" : ` (${notes.join("; ")})`}`;
  return [`${alias === undefined ? "  " : `-${alias}`} ${flagName(name)}${placeholderOf(flag)}`, text];
}

function isRequired(flag: Flag): boolean {
  return flag.optional !== true && defaultOf(flag) === undefined;
}

function defaultOf(flag: Flag): unknown {
  return "default" in flag ? flag.default : undefined;
}

/** Returns the value placeholder that follows a flag, such as " FILE", or "" if the flag takes no value. */
function placeholderOf(flag: Flag): string {
  if (flag.kind === "enum") return ` ${flag.placeholder ?? flag.values.join("|")}`;
  return flag.kind === "parsed" ? ` ${flag.placeholder ?? "VALUE"}` : "";
}

function section(title: string, rows: readonly Row[], minWidth = 0): string {
  if (rows.length === 0) return "";
  const width = Math.max(minWidth, ...rows.map(([name]) => name.length));
  return [title, ...rows.map(([name, text]) => `  ${name.padEnd(width)}  ${text}`)].join("\n");
}
