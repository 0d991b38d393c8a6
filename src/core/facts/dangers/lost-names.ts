// Finds the services that a deployment removes or renames although another one still calls them by name. The removal
// comes last, so no check of a route would see the outage. Pure.

import type { Danger } from "../../base/errors.ts";
import type { Service } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { currentVersion, specOf } from "../services/current-version.ts";
import { isPresent } from "../services/present.ts";
import { mayBeCalled } from "../stacks/leaving-services.ts";
import { hostsNamedBy } from "../stacks/service-uses.ts";
import { namesOf, resolveName } from "./shared-names.ts";

export function lostNameDangers(before: State, after: State): readonly Danger[] {
  const stays = ({ id }: Service): boolean => isPresent(after.service.get(id));
  const present = [...before.service.values()].filter(isPresent);
  const removed = present.filter((one) => !stays(one) && mayBeCalled(before, one, undefined));
  if (removed.length === 0) return [];
  const [oldNames, newNames] = [namesOf(before), namesOf(after)];
  return removed.flatMap(({ name: subject, stack = "" }): Danger | [] => {
    const shortName = subject.slice(stack.length + 1);
    const calls = present.filter(stays).flatMap((earlier) => {
      const caller = after.service.get(earlier.id) ?? earlier;
      const spec = specOf(after, caller);
      const isLost = (name: string): boolean =>
        name === subject ||
        (resolveName(oldNames, spec, name).some((one) => one.name === subject) &&
          resolveName(newNames, spec, name).length === 0);
      const name = hostsNamedBy(spec).find(isLost);
      if (name !== undefined) return { name, text: `${caller.name} still has the name ${name} in its settings` };
      if (!followsRenaming({ before, after }, earlier, caller, subject) || !isLost(shortName)) return [];
      return { name: shortName, text: `${caller.name} has depended on it, and its files and settings are unchanged` };
    });
    if (calls[0] === undefined) return [];
    return {
      kind: "name_lost",
      subject,
      message: `${subject} would be removed, but ${calls.map(({ text }) => text).join(", and ")}`,
      hint: `change the name there too, or give the new service 'networks: { default: { aliases: [${calls[0].name}] } }'. If nothing calls ${calls[0].name} any more, go on`,
    };
  });
}

/** Names in files and images are not seen. But a caller that gets a new name only in `depends_on` still has the old one. */
function followsRenaming(
  { before, after }: Readonly<Record<"before" | "after", State>>,
  earlier: Service,
  caller: Service,
  removedName: string,
): boolean {
  const [old, next] = [currentVersion(before, earlier), currentVersion(after, caller)];
  const isNew = (name: string): boolean => !before.service.values().some((one) => one.name === name);
  return (
    old.templateHash === next.templateHash &&
    (old.spec.dependsOn ?? []).some(({ service }) => service === removedName) &&
    (next.spec.dependsOn ?? []).some(({ service }) => isNew(service))
  );
}
