// Hides the names of other stacks' objects and the addresses of nodes in the texts that a confined token reads. Granted
// names stay visible. Code that says more about a foreign object than its name asks `isHiddenFrom` first. Pure.

import { deepEqual } from "../base/canonical.ts";
import { withoutSuggestions } from "../base/closest-match.ts";
import { isDavitCommand, replaceCommands, splitAtCommands } from "../base/commands-in-text.ts";
import { DavitError } from "../base/errors.ts";
import { hideInLegacyPhrases, legacyNameLists, type PhraseReader } from "../facts/services/legacy-texts.ts";
import { fitsOneStack } from "../grants/stack-scope.ts";
import { isGranted } from "../model/access/grants.ts";
import { listOf } from "../model/lists.ts";
import { matchesStack, patternsOverlap } from "../model/services/stack-name.ts";
import type { State } from "../model/world.ts";

/** Rewrites every string value in a JSON value. */
export type TextFilter = <Value>(value: Value) => Value;

const USED_BY_OTHERS_HINT = "another stack uses it, so leave it as it is, or ask an admin";
const HIDDEN = "(hidden)";
/** A name, without the suffix of a task or a replica's volume. */
const NAME = /(stack )?([a-zA-Z0-9][\w-]*(?:\.[a-zA-Z_][\w-]*)*)/g;
const HIDDEN_COMMAND = "(a command for another stack: ask an admin)";
/** The words of a command before its arguments: a verb, or a noun and a verb. */
const VERBS = /(?:sudo )?davit (?:(?:logs|ps|restart|scale|start|stop)\b|\S+(?: \S+)?)/g;
const LOOPBACK_ADDRESS = /^(127\.|::1$)/;
/** The names of commands and flags stay as they were released, however the advice around them is worded. */
const ADMIN_COMMAND =
  /davit (standby add|node (add|update|label|activate|drain|confirm-dead)|secret create(?! --stack)|certificate (add|renew)|upgrade|restore --dismiss)|--from PLACE/;

/** Returns the words of a text that the filter hides if they are names of other stacks' objects. */
export function namesIn(text: string): readonly string[] {
  return [
    ...wordsOf(text).filter((name) => name.includes("_")),
    ...(text.includes("`") ? splitAtCommands(text) : []).flatMap((part) =>
      part.kind === "command" ? argumentsOf(part.text) : [],
    ),
    ...legacyNameLists(text).flatMap(wordsOf),
  ];
}

function wordsOf(text: string): readonly string[] {
  // This runs for each event, and the groups of a match take longer than the search.
  return (text.match(NAME) ?? []).map((name) => name.replace("stack ", ""));
}

/** An argument is no ordinary word of a sentence, so it counts as a name even without an underscore. */
function argumentsOf(command: string): readonly string[] {
  return isDavitCommand(command) ? wordsOf(command.replaceAll(VERBS, "").replaceAll(/ --?[\w-]+/g, "")) : [];
}

/** Returns the filter that hides what the token must not see. `formerNames` are of other stacks' objects that may be gone. */
export function textFilter(state: State, pattern: string, formerNames: readonly string[] = []): TextFilter {
  const grants = grantsOfPattern(state, pattern);
  const objects = (["service", "volume", "network", "secret"] as const).flatMap((kind) =>
    [...state[kind].values()].map(({ name, stack }) => {
      const isVisible = matchesStack(pattern, stack) || isGranted(grants, `${kind}=${name}`);
      return { name, stack, isVisible };
    }),
  );
  const visibleNames = new Set(objects.filter(({ isVisible }) => isVisible).map(({ name }) => name));
  const otherNames = new Set(objects.filter(({ isVisible }) => !isVisible).map(({ name }) => name));
  for (const name of formerNames) if (!visibleNames.has(name)) otherNames.add(name);
  const otherStacks = new Set(objects.map(({ stack }) => stack).filter((stack) => !matchesStack(pattern, stack)));
  const addresses = new Set(nodeAddresses(state));
  // A "did you mean" suggestion is removed entirely. Even with the name hidden, it reveals that a similar name exists.
  const isHiddenSuggestion = (name: string): boolean =>
    otherNames.has(name) ||
    addresses.has(name) ||
    (state.certificate.has(name) && !isGranted(grants, `certificate=${name}`));
  // A name without an underscore may be an ordinary word of the sentence.
  const isHiddenName = (name: string, prefix: string | undefined): boolean =>
    (name.includes("_") && otherNames.has(name)) || (prefix !== undefined && otherStacks.has(name));
  const reader: PhraseReader = {
    hideOthers: (list) => list.replaceAll(NAME, (name) => (otherNames.has(name) ? HIDDEN : name)),
    hideUnknown: (name) => (visibleNames.has(name) ? name : HIDDEN),
    isOwnStack: (name) => matchesStack(pattern, name),
    mayHaveBackupsOf: (volume) => fitsOneStack(volume) || isGranted(grants, `volume=${volume}`),
  };
  // Nobody could run a command with a hidden name among its arguments, so all of it is replaced.
  const hideCommand = (command: string): string | undefined =>
    isDavitCommand(command) && (command.includes(HIDDEN) || argumentsOf(command).some((name) => otherNames.has(name)))
      ? HIDDEN_COMMAND
      : undefined;
  const hideAddresses = addressHider(state, grants);
  return filterOf((text) => {
    const withoutNames = hideInLegacyPhrases(withoutSuggestions(text, isHiddenSuggestion), reader).replaceAll(
      NAME,
      (match, prefix: string | undefined, name: string) =>
        isHiddenName(name, prefix) ? `${prefix ?? ""}${HIDDEN}` : match,
    );
    return hideAddresses(replaceCommands(withoutNames, hideCommand));
  });
}

/** Returns the filter that hides only the addresses of nodes, for texts that name no objects of other stacks. */
export function addressFilter(state: State, pattern: string): TextFilter {
  return filterOf(addressHider(state, grantsOfPattern(state, pattern)));
}

/** Adds a note that names the command which a confined token cannot run. It may be able to follow other advice. */
export const withAdminNotes: TextFilter = filterOf((text) => {
  const [command] = ADMIN_COMMAND.exec(text) ?? [];
  if (command === undefined) return text;
  const exception = text.includes("davit secret create") ? ", except with --stack for a secret of its own" : "";
  return `${text} (ask an admin: a confined token cannot use ${command}${exception})`;
});

function grantsOfPattern(state: State, pattern: string): readonly string[] {
  return listOf(state, "stackGrants").flatMap(({ stack, grants }) => (patternsOverlap(pattern, stack) ? grants : []));
}

function nodeAddresses(state: State): readonly string[] {
  return [...state.node.values()].flatMap(({ address, meshEndpoint, gateway, jump }) =>
    [address, meshEndpoint, gateway, ...jump].flatMap((endpoint) => endpoint?.host ?? []),
  );
}

function addressHider(state: State, grants: readonly string[]): (text: string) => string {
  const nodeNames = new Set([...state.node.values()].map(({ name }) => name));
  // A host name without a dot may be an ordinary word. The token knows the names of nodes, and its own host names.
  const hidden = nodeAddresses(state)
    .filter((host) => /[.:]/.test(host) && !LOOPBACK_ADDRESS.test(host))
    .filter((host) => !nodeNames.has(host) && !isGranted(grants, `host=${host}`));
  if (hidden.length === 0) return (text) => text;
  const alternatives = hidden.map((host) => host.replaceAll(/\W/g, "\\$&")).join("|");
  // An address before a path is the registry in the name of the stack's own image.
  const address = new RegExp(String.raw`(?<![\w.-])(?:${alternatives})(?![\w-]|\.\w|(?::\d+)?/)`, "g");
  return (text) => text.replaceAll(address, HIDDEN);
}

function filterOf(change: (text: string) => string): TextFilter {
  const filter = (value: unknown): unknown => {
    if (typeof value === "string") return change(value);
    if (Array.isArray(value)) return value.map(filter);
    if (typeof value !== "object" || value === null) return value;
    return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, filter(field)]));
  };
  return <Value>(value: Value) => filter(value) as Value;
}

/** Returns the error with filtered texts. An error that the filter does not change keeps its class. */
export function filteredError(error: unknown, filter: TextFilter): unknown {
  // A refusal for a missing grant only repeats the stack's own settings.
  if (!(error instanceof DavitError) || error.code === "forbidden") return error;
  const texts = { message: error.message, hint: error.hint, details: error.details, dangers: error.dangers };
  const filtered = filter(texts);
  if (deepEqual(texts, filtered)) return error;
  // The usual advice is to remove or stop what uses the object, which the token cannot do for another stack.
  const isUsedByOthers = error.code === "in_use" && filtered.message !== texts.message;
  const hint = isUsedByOthers ? USED_BY_OTHERS_HINT : filtered.hint;
  return new DavitError(error.code, filtered.message, { ...filtered, hint, kind: error.kind });
}
