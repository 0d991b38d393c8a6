// Builds the error for an unknown command, and suggests what the user probably meant: davit's equivalent of a Docker
// command, a command of that name in another group, or the most similar name. Pure.

import type { RouteMap } from "@stricli/core";
import { DavitError } from "../core/model/errors.ts";
import { nearest } from "../core/model/nearest.ts";
import { either } from "./bad-arguments.ts";
import type { CliContext } from "./context.ts";

type Names = Pick<RouteMap<CliContext>, "getAllEntries">;

const DEPLOY = "deploy -f compose.yaml";

/** Maps commands of Docker, Compose and Swarm to their equivalents in davit. Some have several. */
const IN_DAVIT: Readonly<Record<string, readonly string[]>> = {
  attach: ["service logs -f"],
  build: ["deploy --build"],
  compose: [DEPLOY],
  config: ["stack config"],
  create: [DEPLOY],
  down: ["stack rm"],
  info: ["node ls", "version"],
  inspect: ["service inspect", "node inspect"],
  kill: ["service restart"],
  log: ["service logs"],
  logs: ["service logs", "job logs"],
  ls: ["stack ls", "service ls"],
  port: ["lookup"],
  push: ["deploy --build"],
  rm: ["service rm", "stack rm"],
  run: [DEPLOY, "job run"],
  start: [DEPLOY],
  stats: ["node ls", "ingress stats"],
  stop: ["service scale SERVICE=0", "stack rm"],
  swarm: ["node add"],
  top: ["node ls"],
  "node join": ["node add"],
  "service create": [DEPLOY],
  "stack deploy": ["deploy -f compose.yaml --name STACK"],
  "stack down": ["stack rm"],
  "stack services": ["service ls --stack STACK"],
  "stack up": [DEPLOY],
};
/** Docker's aliases for `rm` and `ls`. */
const SAME: Readonly<Record<string, string>> = { delete: "rm", list: "ls", remove: "rm" };
/** A name that exists in more groups than this is too ambiguous to suggest. */
const MAX_GROUPS = 3;

/** `args` is the whole command line. `input` is the first argument that is not a known command. */
export function unknownCommand(root: Names, words: readonly string[], input: string): DavitError {
  const before = words.slice(0, Math.max(0, words.indexOf(input)));
  const help = ["davit", ...before, "--help"].join(" ");
  if (input.startsWith("-")) {
    const near = nearest(input, ["--host", "--help", "--version"]);
    return new DavitError(
      "invalid_input",
      `there is no flag ${input}${near === undefined ? " before a command" : `; did you mean ${near}?`}`,
      { wayOut: `write the command first, then its flags; ${help} lists the commands` },
    );
  }
  const typed = [...before, input].join(" ");
  const meant = meantBy(root, before, input).map((command) => `davit ${command}`);
  return new DavitError(
    "invalid_input",
    `there is no command '${typed}'${meant.length === 0 ? "" : `; did you mean ${either(meant)}?`}`,
    { wayOut: `${help} lists ${before.length === 0 ? "all commands" : "its commands"}` },
  );
}

function meantBy(root: Names, before: readonly string[], input: string): readonly string[] {
  const own = groupAt(root, before);
  const full = (name: string): string => [...before, name].join(" ");
  const known = IN_DAVIT[full(input)];
  if (known !== undefined) return known;
  const same = SAME[input];
  if (same !== undefined && own.includes(same)) return [full(same)];
  const slip = nearest(input, own, 1);
  if (slip !== undefined) return [full(slip)];
  const elsewhere = commandsCalled(root, input);
  if (elsewhere.length > 0 && elsewhere.length <= MAX_GROUPS) return elsewhere;
  const near = nearest(input, own);
  return near === undefined ? [] : [full(near)];
}

function groupAt(root: Names, before: readonly string[]): readonly string[] {
  const [group] = before;
  const entry = root.getAllEntries().find(({ name }) => nameOf({ name }) === group);
  const target = entry === undefined ? root : entry.target;
  return "getAllEntries" in target ? target.getAllEntries().map(nameOf) : [];
}

/** Every command of that name, with its group. */
function commandsCalled(root: Names, input: string): readonly string[] {
  return root.getAllEntries().flatMap((entry) => {
    const group = nameOf(entry);
    if (!("getAllEntries" in entry.target)) return group === input ? [group] : [];
    return entry.target.getAllEntries().flatMap((one) => (nameOf(one) === input ? [`${group} ${input}`] : []));
  });
}

function nameOf({ name }: Pick<ReturnType<Names["getAllEntries"]>[number], "name">): string {
  return name["convert-camel-to-kebab"];
}
