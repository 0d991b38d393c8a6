// Builds the error for an unknown command, and suggests what the user probably meant: davit's equivalent of a Docker
// command, a command of that name in another group, or the most similar name. Pure.

import type { RouteMap } from "@stricli/core";
import { closestMatch } from "#core/base/closest-match.ts";
import { DavitError } from "#core/base/errors.ts";
import type { CliContext } from "../base/context.ts";
import { formatChoices } from "./bad-arguments.ts";

type CommandGroup = Pick<RouteMap<CliContext>, "getAllEntries">;

const DEPLOY_COMMAND = "deploy -f compose.yaml";

/** Maps commands of Docker, Compose and Swarm to their equivalents in davit. Some have several. */
const DOCKER_EQUIVALENTS: Readonly<Record<string, readonly string[]>> = {
  attach: ["logs -f"],
  build: ["deploy --build"],
  create: [DEPLOY_COMMAND],
  images: ["service ls", "image outdated"],
  info: ["node ls", "version"],
  inspect: ["service inspect", "node inspect"],
  kill: ["stop", "restart"],
  log: ["logs"],
  pause: ["stop"],
  port: ["ps", "port-forward"],
  pull: ["deploy --pull"],
  push: ["deploy --build"],
  rm: ["down", "service rm", "stack rm"],
  unpause: ["start"],
  wait: ["job run", "run"],
  watch: ["deploy --build"],
  "node join": ["node add"],
  "service create": [DEPLOY_COMMAND],
  "stack deploy": ["deploy -f compose.yaml --name STACK"],
  "stack down": ["stack rm"],
  "stack services": ["service ls --stack STACK"],
  "stack up": [DEPLOY_COMMAND],
  "swarm init": ["up", "install"],
  "swarm join": ["node add"],
  "swarm join-token": ["node add"],
  "swarm leave": ["node rm"],
};
/** Docker's aliases for `rm` and `ls`. */
const ALIASES: Readonly<Record<string, string>> = { delete: "rm", list: "ls", remove: "rm" };
/** A command name is suggested only if it occurs in at most this many command groups. Otherwise it is too ambiguous. */
const MAX_GROUPS = 3;

/** `args` is the whole command line. `input` is the first argument that is not a known command. */
export function unknownCommandError(root: CommandGroup, args: readonly string[], input: string): DavitError {
  const groupPath = args.slice(0, Math.max(0, args.indexOf(input)));
  const helpCommand = `\`davit ${[...groupPath, "--help"].join(" ")}\``;
  if (input.startsWith("-")) {
    const closest = closestMatch(input, ["--host", "--context", "--help", "--version"]);
    return new DavitError(
      "invalid_input",
      `there is no flag ${input}${closest === undefined ? " before a command" : `; did you mean ${closest}?`}`,
      { hint: `write the command first, then its flags; ${helpCommand} lists the commands` },
    );
  }
  const typedCommand = [...groupPath, input].join(" ");
  const suggestions = suggestCommands(root, groupPath, input).map((command) => `davit ${command}`);
  return new DavitError(
    "invalid_input",
    `there is no command '${typedCommand}'${suggestions.length === 0 ? "" : `; did you mean ${formatChoices(suggestions)}?`}`,
    { hint: `${helpCommand} lists ${groupPath.length === 0 ? "all commands" : "its commands"}` },
  );
}

function suggestCommands(root: CommandGroup, groupPath: readonly string[], input: string): readonly string[] {
  const groupCommands = commandNamesIn(root, groupPath);
  const fullCommand = (name: string): string => [...groupPath, name].join(" ");
  const equivalents = DOCKER_EQUIVALENTS[fullCommand(input)];
  if (equivalents !== undefined) return equivalents;
  const aliasTarget = ALIASES[input];
  if (aliasTarget !== undefined && groupCommands.includes(aliasTarget)) return [fullCommand(aliasTarget)];
  const typoMatch = closestMatch(input, groupCommands, 1);
  if (typoMatch !== undefined) return [fullCommand(typoMatch)];
  const inOtherGroups = findCommandsNamed(root, input);
  if (inOtherGroups.length > 0 && inOtherGroups.length <= MAX_GROUPS) return inOtherGroups;
  const closest = closestMatch(input, groupCommands);
  return closest === undefined ? [] : [fullCommand(closest)];
}

function commandNamesIn(root: CommandGroup, groupPath: readonly string[]): readonly string[] {
  const [group] = groupPath;
  const entry = root.getAllEntries().find(({ name }) => nameOf({ name }) === group);
  const target = entry === undefined ? root : entry.target;
  return "getAllEntries" in target ? target.getAllEntries().map(nameOf) : [];
}

/** Returns all commands with the name `input`, each prefixed with its group. */
function findCommandsNamed(root: CommandGroup, input: string): readonly string[] {
  return root.getAllEntries().flatMap((entry) => {
    const group = nameOf(entry);
    if (!("getAllEntries" in entry.target)) return group === input ? [group] : [];
    return entry.target
      .getAllEntries()
      .flatMap((subcommand) => (nameOf(subcommand) === input ? [`${group} ${input}`] : []));
  });
}

function nameOf({ name }: Pick<ReturnType<CommandGroup["getAllEntries"]>[number], "name">): string {
  return name["convert-camel-to-kebab"];
}
