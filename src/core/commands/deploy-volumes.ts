// Creates and updates a stack's volumes during a deployment, and removes them with the stack. Pure.

import { DavitError } from "../model/errors.ts";
import type { Volume } from "../model/records.ts";
import type { VolumeSpec } from "../model/service-spec.ts";
import { replicasOf } from "../facts/replica-volumes.ts";
import { isSame } from "../model/canonical.ts";
import { checkReplicaNames } from "./replica-volumes.ts";
import {
  describeSettingsChange,
  hasSameSettings,
  hasSettings,
  managerOf,
  ownerOf,
  wantedVolume,
  withSettings,
} from "./volume-settings.ts";
import { doomData } from "./volume-deletions.ts";
import { type Deploy, taken, isOwnedByAnother, note, step } from "./deployment.ts";
import { mounts } from "./volume-users.ts";

export function deployVolume(deploy: Deploy, spec: VolumeSpec): void {
  const existing = [...deploy.state.volume.values()].find((volume) => volume.name === spec.name);
  if (existing === undefined) {
    checkReplicaNames(deploy.state, spec);
    const id = deploy.context.newId<"volume">();
    const setter = ownerOf(spec) === undefined && hasSettings(spec) ? { settingsStack: deploy.stack } : {};
    deploy.draft.create("volume", { ...spec, ...setter, id, createdAtMs: deploy.context.nowMs });
    note(deploy, "create", "volume", { id, name: spec.name }, spec.external ? "external" : `driver ${spec.driver}`);
    return;
  }
  if (isOwnedByAnother(existing, spec)) throw taken("volume", spec.name, existing.stack);
  checkManager(deploy, existing, spec);
  const next = wantedVolume(deploy.state, deploy.stack, existing, spec);
  const { index: _index, settingsStack: setterBefore, ...before } = existing;
  const { settingsStack: setter, ...after } = next;
  if (setter === undefined && ownerOf(next) === undefined && existing.stack === deploy.stack && hasSettings(next))
    deploy.warnings.push(
      `volume ${spec.name} keeps its backups and second copy, because another stack that mounts it may have set them. To end them, deploy once with the present settings, then without them`,
    );
  if (isSame(before, after)) {
    if (setter !== setterBefore) deploy.draft.replace("volume", existing, next);
    step(deploy, "unchanged", "volume", spec.name, "");
    return;
  }
  const isOther = existing.driver !== next.driver || existing.perReplica !== next.perReplica;
  if (isOther || !isSame(existing.driverOpts, next.driverOpts)) {
    throw new DavitError(
      "conflict",
      `cannot deploy ${deploy.stack}: volume ${spec.name} exists, and the driver, options and per_replica of a volume cannot change`,
      {
        wayOut:
          "give the new volume another name and copy the data. Or first remove the stack with its volumes: davit stack rm --volumes",
      },
    );
  }
  deploy.draft.replace("volume", existing, next);
  for (const one of replicasOf(deploy.state, existing)) deploy.draft.replace("volume", one, withSettings(one, next));
  note(deploy, "update", "volume", existing, describeSettingsChange(existing, next));
}

/**
 * Throws `conflict` if the deployment would change volume settings that another stack manages. Repeating the owning
 * stack's settings only causes a warning.
 */
function checkManager({ state, stack, warnings }: Deploy, existing: Volume, spec: VolumeSpec): void {
  const manager = managerOf(state, existing);
  if (manager === undefined || manager === stack || ownerOf(existing) === stack) return;
  const isOwned = ownerOf(existing) === manager;
  const why = isOwned ? `belongs to stack ${manager}` : `gets its backups and second copy from stack ${manager}`;
  const what = `cannot deploy ${stack}: volume ${spec.name} ${why}`;
  if (ownerOf(spec) !== undefined) throw new DavitError("conflict", what, { wayOut: "declare it with external: true" });
  if (!hasSettings(spec)) return;
  if (!hasSameSettings(existing, spec))
    throw new DavitError("conflict", `${what}, so this file cannot set x-davit.backup or x-davit.copies for it`, {
      wayOut: `remove these keys here, and set them in the file of stack ${manager}`,
    });
  if (isOwned)
    warnings.push(
      `volume ${spec.name} ${why}, so x-davit.backup and x-davit.copies have no effect here: set them in the file of stack ${manager}`,
    );
}

/** Removes a volume together with its stack. Returns warnings about data that cannot be deleted. */
export function removeStackVolume(deploy: Deploy, volume: Volume): readonly string[] {
  const user = [...deploy.state.service.values()].find(
    (service) => service.stack !== deploy.stack && mounts(deploy.state, service, volume),
  );
  if (user !== undefined) {
    throw new DavitError("in_use", `cannot remove volume ${volume.name}: service ${user.name} mounts it`, {
      wayOut: "keep the volumes, or remove that service first",
    });
  }
  deploy.draft.remove("volume", volume);
  deploy.draft.change({ op: "delete", kind: "volumePin", id: volume.id });
  if (volume.external) {
    note(deploy, "remove", "volume", volume, "its data stays, because it is external");
    return [];
  }
  const { changes, on, keptOn } = doomData(deploy.state, volume, deploy.context.nowMs);
  for (const change of changes) deploy.draft.change(change);
  note(deploy, "remove", "volume", volume, on.length === 0 ? "" : `its data on ${on.join(", ")} is deleted`);
  return keptOn.map(
    (node) =>
      `volume ${volume.name}: its data stays on ${node}, whose agent is too old to delete it: on that host, run docker volume rm ${volume.name}`,
  );
}
