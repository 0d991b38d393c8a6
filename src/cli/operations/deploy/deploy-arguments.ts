// Handles the arguments that `davit deploy` shares with `docker compose up`: service names, --no-deps, and Compose
// flags that request behaviour that is already davit's default. Pure.

import { closestMatch } from "#core/base/closest-match.ts";
import { DavitError } from "#core/base/errors.ts";
import { awaitedCompletions } from "#core/facts/services/completion.ts";
import { selectServices, usedSecretNames } from "#core/facts/stacks/select-services.ts";
import { booleanFlag } from "../../base/flags.ts";
import type { ComposeResult } from "../load/compose-files.ts";

export const COMPOSE_UP_FLAGS = {
  noDeps: booleanFlag("with SERVICE: leave out the services that must complete before it"),
  removeOrphans: {
    kind: "boolean",
    brief: "do not ask for confirmation when the deployment replaces all services of the stack",
    default: false,
    hidden: true,
  },
  wait: { kind: "boolean", brief: "wait even with --detach", default: false, hidden: true },
} as const;
export type ComposeUpFlags = { readonly noDeps: boolean; readonly removeOrphans: boolean; readonly wait: boolean };

/** Throws `invalid_input` for arguments that contradict each other or are misplaced. */
export function checkDeployArguments(flags: ComposeUpFlags, names: readonly string[]): void {
  const file = names.find((name) => /\.ya?ml$/.test(name));
  if (file !== undefined)
    throw new DavitError("invalid_input", `unexpected argument '${file}'`, { hint: "use -f to name a Compose file" });
  if (flags.removeOrphans && names.length > 0)
    throw new DavitError("invalid_input", "--remove-orphans applies only to a whole stack", {
      hint: "leave out either the flag or the service names",
    });
}

/** Adds the services that must complete before the named ones, so that no new version starts without its migration. */
export function withAwaitedCompletions(compose: ComposeResult, names: readonly string[]): readonly string[] {
  const fullNames = new Set(names.map((name) => fullNameOf(compose, name)));
  for (const fullName of fullNames)
    for (const awaited of awaitedCompletions(compose.stack.services.find(({ name }) => name === fullName) ?? {}))
      fullNames.add(awaited);
  return [...fullNames].map((name) => name.slice(compose.stack.name.length + 1));
}

/** Keeps only the named services, and the builds and secrets that they need. Without names it keeps everything. */
export function withOnlyServices(compose: ComposeResult, names: readonly string[]): ComposeResult {
  if (names.length === 0) return compose;
  const stack = selectServices(
    compose.stack,
    names.map((name) => fullNameOf(compose, name)),
  );
  const images = new Set(stack.services.map(({ template }) => template.container.image));
  const secretNames = usedSecretNames(stack);
  return {
    ...compose,
    stack,
    builds: compose.builds.filter(({ image }) => images.has(image)),
    secrets: compose.secrets.filter(({ name }) => secretNames.has(name)),
  };
}

function fullNameOf({ stack }: ComposeResult, name: string): string {
  const fullNames = stack.services.map((service) => service.name);
  const fullName = [`${stack.name}_${name}`, name].find((candidate) => fullNames.includes(candidate));
  if (fullName !== undefined) return fullName;
  const shortNames = fullNames.map((candidate) => candidate.slice(stack.name.length + 1));
  const closest = closestMatch(name, shortNames);
  throw new DavitError(
    "not_found",
    `the Compose file has no service '${name}'${closest === undefined ? "" : `; did you mean ${closest}?`}`,
    { hint: `its services are ${shortNames.join(", ")}` },
  );
}
