// Creates, updates and removes the networks of a stack in a deployment. Pure.

import type { NetworkSpec } from "../model/service-spec.ts";
import { isSame } from "../model/canonical.ts";
import { type Deploy, taken, isOwnedByAnother, byName, note, step } from "./deployment.ts";

export function deployNetwork(deploy: Deploy, spec: NetworkSpec): void {
  const existing = [...deploy.state.network.values()].find((network) => network.name === spec.name);
  if (existing === undefined) {
    const id = deploy.context.newId<"network">();
    deploy.draft.create("network", { ...spec, id, createdAtMs: deploy.context.nowMs });
    note(deploy, "create", "network", { id, name: spec.name }, spec.external ? "external" : `driver ${spec.driver}`);
    return;
  }
  if (isOwnedByAnother(existing, spec)) throw taken("network", spec.name, existing.stack);
  const { id: _id, index: _index, createdAtMs: _created, ...known } = existing;
  if (spec.external || isSame(known, spec)) {
    step(deploy, "unchanged", "network", spec.name, "");
    return;
  }
  deploy.draft.replace("network", existing, { ...spec, id: existing.id, createdAtMs: existing.createdAtMs });
  note(deploy, "update", "network", existing, "its settings changed");
}

export function removeNetworks(deploy: Deploy, wanted: ReadonlySet<string>): void {
  const gone = [...deploy.state.network.values()].filter(
    (network) => network.stack === deploy.stack && !wanted.has(network.name),
  );
  for (const network of gone.sort(byName)) {
    deploy.draft.remove("network", network);
    note(deploy, "remove", "network", network, "");
  }
}
