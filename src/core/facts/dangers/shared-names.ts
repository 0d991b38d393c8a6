// Finds the short names that a change would lead to another stack. On a network that stacks share, a name means the
// service of the caller's own stack, and otherwise all services of other stacks that have it. Pure.

import { byName } from "../../base/compare.ts";
import type { Danger } from "../../base/errors.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { confinedPatternsOf } from "../access/confined-stacks.ts";
import { specOf } from "../services/current-version.ts";
import { isPresent } from "../services/present.ts";

/** A service that has a name on a network. */
type Holder = { readonly spec: ServiceSpec; readonly network: string; readonly isConfined: boolean };
type Names = { readonly specs: readonly ServiceSpec[]; readonly holders: ReadonlyMap<string, readonly Holder[]> };

/** A word that is no part of a path, a longer name or a flag. */
const HOST_WORD = /(?<=^|[\s=,@"'(]|\/\/)\w[\w.-]*/g;

type NameChange = {
  readonly name: string;
  readonly caller: string;
  readonly from: ServiceSpec;
  readonly to: ServiceSpec;
  /** False if nothing shows that the caller uses the name. */
  readonly isUsed: boolean;
};

export function nameDangers(before: State, after: State): readonly Danger[] {
  const changes = nameChanges(before, after).filter(({ isUsed }) => isUsed);
  return groupChanges(changes).map(({ name, from, to, callers }) => ({
    kind: "name_leads_elsewhere",
    subject: from.name,
    message: `for ${callers}, the name ${name} would lead to ${to.name} of another stack, on a network that they share. So far it has meant ${from.name}`,
    hint: after.service.values().some((one) => one.name === from.name && one.leaving === undefined)
      ? `write ${from.name} instead of ${name} in ${callers} first, or take ${to.name} off that network`
      : `give a service of ${from.stack} the network alias ${name}, or take ${to.name} off that network. If nothing uses the name, go on`,
  }));
}

/** Names in files and images are not seen, so a caller may use a name that has become ambiguous all the same. */
export function ambiguousNameWarnings(before: State, after: State): readonly string[] {
  const changes = nameChanges(before, after).filter(({ isUsed }) => !isUsed);
  return groupChanges(changes).map(
    ({ name, from, to, callers }) =>
      `for ${callers}, the name ${name} now means both ${from.name} and ${to.name}. If it calls one of them, write that full name`,
  );
}

function groupChanges(changes: readonly NameChange[]): readonly (NameChange & { readonly callers: string })[] {
  return [...Map.groupBy(changes, ({ name, from, to }) => `${name} ${from.name} ${to.name}`).values()].flatMap(
    (group) => group.slice(0, 1).map((first) => ({ ...first, callers: group.map(({ caller }) => caller).join(", ") })),
  );
}

function nameChanges(beforeState: State, afterState: State): readonly NameChange[] {
  const [before, after] = [namesOf(beforeState), namesOf(afterState)];
  const contested = [...after.holders].flatMap(([name, holders]) => {
    const stacks = new Set([...(before.holders.get(name) ?? []), ...holders].map(({ spec }) => spec.stack));
    return stacks.size > 1 ? name : [];
  });
  if (contested.length === 0) return [];
  const shared = sharedNetworksOf(after.specs);
  const earlierSpecs = new Map(before.specs.map((spec) => [spec.name, spec]));
  return after.specs
    .filter(({ template }) => template.networks.some(({ network }) => shared.has(network)))
    .flatMap((caller) => contested.flatMap((name) => changeFor(caller, earlierSpecs.get(caller.name), name) ?? []));

  function changeFor(caller: ServiceSpec, earlier: ServiceSpec | undefined, name: string): NameChange | undefined {
    const [old, now] = [resolveName(before, earlier ?? caller, name), resolveName(after, caller, name)];
    const [from] = old;
    const to = now.find(({ stack }) => stack !== caller.stack && !old.some((one) => one.stack === stack));
    if (from === undefined || to === undefined) return undefined;
    // A stack's services are expected to call each other. A new service may be the renamed owner of the name.
    const isUsed = mentions(caller, name) || (from.stack === caller.stack && earlier !== undefined);
    return isUsed || (earlier !== undefined && old.length === 1 && now.length > 1)
      ? { name, caller: caller.name, from, to, isUsed }
      : undefined;
  }
}

export function namesOf(state: State): Names {
  const specs = [...state.service.values()]
    .filter(isPresent)
    .map((service) => specOf(state, service))
    .sort(byName);
  const entries = specs.flatMap((spec) => {
    const { name, stack, reach, template } = spec;
    const isConfined = confinedPatternsOf(state, stack).length > 0;
    const own = [stack === undefined ? name : name.slice(stack.length + 1), ...(reach?.names ?? [])];
    return template.networks.flatMap(({ network, aliases }) =>
      [...own, ...aliases, template.container.hostname ?? []]
        .flat()
        .map((one) => ({ name: one.toLowerCase(), spec, network, isConfined })),
    );
  });
  return { specs, holders: Map.groupBy(entries, ({ name }) => name) };
}

function sharedNetworksOf(specs: readonly ServiceSpec[]): ReadonlySet<string> {
  const members = specs.flatMap(({ stack, template }) => template.networks.map(({ network }) => ({ network, stack })));
  return new Set(
    [...Map.groupBy(members, ({ network }) => network)].flatMap(([network, list]) =>
      list.some(({ stack }) => stack !== list[0]?.stack) ? network : [],
    ),
  );
}

/** The order is that of the nodes' name servers: a link, the own stack, trusted stacks, and then confined ones. */
export function resolveName({ holders }: Names, caller: ServiceSpec, name: string): readonly ServiceSpec[] {
  if (caller.links?.some((link) => link.name.toLowerCase() === name) === true) return [];
  const visible = (holders.get(name) ?? []).filter(({ network }) =>
    caller.template.networks.some((one) => one.network === network),
  );
  const own = visible.filter(({ spec }) => spec.stack === caller.stack);
  const trusted = visible.filter(({ isConfined }) => !isConfined);
  return [...new Set(([own, trusted].find(({ length }) => length > 0) ?? visible).map(({ spec }) => spec))];
}

function mentions({ template: { container } }: ServiceSpec, name: string): boolean {
  const { env, entrypoint = [], command = [] } = container;
  return [...Object.values(env), ...entrypoint, ...command].some((text) =>
    text.toLowerCase().match(HOST_WORD)?.includes(name),
  );
}
