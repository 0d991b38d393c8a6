// Creates, updates and removes a stack's networks during a deployment. A network exists until the last stack has
// stopped using it. Pure.

import { isSame } from "../model/canonical.ts";
import type { Network } from "../model/records.ts";
import type { NetworkSpec } from "../model/service-spec.ts";
import type { State } from "../model/world.ts";
import { byName, type Deploy, isOwnedByAnother, note, step, taken } from "./deployment.ts";
import { specOf } from "./versions.ts";

export function deployNetwork(deploy: Deploy, spec: NetworkSpec): void {
  const existing = [...deploy.state.network.values()].find((network) => network.name === spec.name);
  if (existing === undefined) {
    const id = deploy.context.newId<"network">();
    deploy.draft.create("network", { ...spec, id, createdAtMs: deploy.context.nowMs });
    note(deploy, "create", "network", { id, name: spec.name }, spec.external ? "external" : `driver ${spec.driver}`);
    return;
  }
  if (isOwnedByAnother(existing, spec) && !isAbandoned(deploy.state, existing))
    throw taken("network", spec.name, existing.stack);
  const { id: _id, index: _index, createdAtMs: _created, ...known } = existing;
  if (spec.external || isSame(known, spec)) {
    step(deploy, "unchanged", "network", spec.name, "");
    return;
  }
  deploy.draft.replace("network", existing, { ...spec, id: existing.id, createdAtMs: existing.createdAtMs });
  note(deploy, "update", "network", existing, "its settings changed");
}

/**
 * True if the stack that created the network no longer uses it, but other stacks do. Any stack may then define the
 * network.
 */
function isAbandoned(state: State, network: Network): boolean {
  return network.external && !stacksOn(state, network).has(network.stack);
}

/**
 * Removes the networks that the stack no longer uses. A network that other stacks still use keeps its settings and
 * becomes external.
 */
export function removeNetworks(deploy: Deploy, wanted: ReadonlySet<string>): void {
  const { state, stack, draft } = deploy;
  const left = [...state.network.values()].filter(
    (network) =>
      !wanted.has(network.name) &&
      (network.stack === stack || (network.external && stacksOn(state, network).has(stack))),
  );
  for (const network of left.sort(byName)) {
    const others = [...stacksOn(state, network)].filter((other) => other !== stack);
    if (others.length === 0) {
      draft.remove("network", network);
      note(deploy, "remove", "network", network, "");
    } else if (!network.external) {
      draft.replace("network", network, { ...network, external: true });
      const names = others.map((other) => other ?? "services without a stack").sort();
      note(deploy, "update", "network", network, `it stays, because it is used by ${names.join(", ")}`);
    }
  }
}

/** Returns the stacks that have a service on the network. Undefined represents services without a stack. */
function stacksOn(state: State, { name }: Network): ReadonlySet<string | undefined> {
  const members = [...state.service.values()].filter((service) =>
    specOf(state, service).template.networks.some(({ network }) => network === name),
  );
  return new Set(members.map(({ stack }) => stack));
}
