// Tells an admin what a change of grants means, where the command does not show it. Admins often paste the command from a
// token's refusal, which cannot say whose object it names. Pure.

import { describeCoveringGrant, type GrantChange } from "../commands/access/grants.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { mountsVolume } from "../facts/volumes/volume-users.ts";
import { grantedNameOf } from "../grants/container-rules.ts";
import { grantOf, isGranted } from "../model/access/grants.ts";
import { coversHost } from "../model/network/ingress.ts";
import type { Volume } from "../model/records.ts";
import type { ServiceSpec } from "../model/services/service-spec.ts";
import { matchesStack, patternsOverlap } from "../model/services/stack-name.ts";
import { PASSWORD_SECRET } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";

/** `state` is the state after the change. `pattern` is a stack's name or a pattern. */
export function grantWarnings(
  state: State,
  pattern: string,
  { add = [], remove = [] }: GrantChange,
): readonly string[] {
  return [
    ...(add.length === 0 ? [] : tokenNameWarnings(state, pattern)),
    ...(isGranted(add, grantOf("secret", PASSWORD_SECRET))
      ? [`${pattern} can now read ${PASSWORD_SECRET}, the password of all stacks' volume backups`]
      : []),
    ...add.flatMap((grant) => {
      const others = stacksReachedBy(state, grant).filter((stack) => !matchesStack(pattern, stack));
      return others.length === 0 ? [] : `${grant} gives ${pattern} something of another stack: ${others.join(", ")}`;
    }),
    ...remove.flatMap((grant) => {
      const covering = describeCoveringGrant(state, pattern, grant);
      return covering === undefined ? [] : `${pattern} still has ${grant} through ${covering}`;
    }),
  ];
}

function tokenNameWarnings(state: State, pattern: string): readonly string[] {
  const tokens = [...state.userToken.values()].filter(({ confined }) => confined === true);
  if (tokens.some(({ stack = "" }) => patternsOverlap(stack, pattern))) return [];
  const stack = tokens.findLast(({ name }) => name === pattern)?.stack;
  return stack === undefined ? [] : [`grants belong to stacks, and the token '${pattern}' is for the stack ${stack}`];
}

function stacksReachedBy(state: State, grant: string): readonly string[] {
  const objects = (["secret", "volume", "network"] as const).flatMap((kind) =>
    [...state[kind].values()].filter(({ name }) => isGranted([grant], grantOf(kind, name))),
  );
  // After a restore, only its users tell whose data a volume has.
  const unclaimed = [...state.volume.values()].filter(
    (volume) => volume.isUnclaimed === true && objects.includes(volume),
  );
  const services = [...state.service.values()].filter(
    (service) =>
      serves(currentVersion(state, service).spec, grant) ||
      unclaimed.some((volume) => mountsVolume(state, service, volume)),
  );
  const images = [...state.image.values()].filter(({ name }) =>
    isGranted([grant], grantOf("image", grantedNameOf(name))),
  );
  const backedUp = [...state.volume.values()].filter((volume) => backsUpTo(state, volume, grant));
  return [...new Set([...objects, ...services, ...images, ...backedUp].flatMap(({ stack }) => stack ?? []))].toSorted();
}

/** The repository of the last backup counts too, because it keeps its backups when the settings change. */
function backsUpTo(state: State, { id, backup }: Volume, grant: string): boolean {
  const { repository, usedSettings } = state.volumeBackup.get(id) ?? {};
  return [backup?.repository, repository, usedSettings?.repository].some(
    (one) => one !== undefined && grantOf("backup", one).replace(/\/+$/, "") === grant.replace(/\/+$/, ""),
  );
}

/** Patterns of host names and ranges of ports do not count, because they allow nothing that another stack serves. */
function serves({ ingress = [], template }: ServiceSpec, grant: string): boolean {
  const [kind, value = ""] = grant.split("=");
  if (kind === "host") return !value.includes("*") && ingress.some(({ host }) => coversHost(host, value));
  return (
    kind === "port" &&
    template.ports.some(
      ({ published: { from, to }, protocol }) => from === to && value === `${from}${protocol === "udp" ? "/udp" : ""}`,
    )
  );
}
