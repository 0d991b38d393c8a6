// Creates and updates the volumes of a stack in a deployment, and removes them with the stack. Pure.

import { DavitError } from "../model/errors.ts";
import type { Volume } from "../model/records.ts";
import type { VolumeSpec } from "../model/service-spec.ts";
import { replicasOf } from "../facts/replica-volumes.ts";
import { isSame } from "../model/canonical.ts";
import { checkReplicaNames } from "./replica-volumes.ts";
import { changedVolume, withSettings } from "./volume-settings.ts";
import { doomData } from "./volume-deletions.ts";
import { type Deploy, taken, isOwnedByAnother, note, step } from "./deployment.ts";
import { mounts } from "./volume-users.ts";

export function deployVolume(deploy: Deploy, spec: VolumeSpec): void {
  const existing = [...deploy.state.volume.values()].find((volume) => volume.name === spec.name);
  if (existing === undefined) {
    checkReplicaNames(deploy.state, spec);
    const id = deploy.context.newId<"volume">();
    deploy.draft.create("volume", { ...spec, id, createdAtMs: deploy.context.nowMs });
    note(deploy, "create", "volume", { id, name: spec.name }, spec.external ? "external" : `driver ${spec.driver}`);
    return;
  }
  if (isOwnedByAnother(existing, spec)) throw taken("volume", spec.name, existing.stack);
  const next = changedVolume(existing, spec);
  if (next === undefined) {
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
  const isLabelled = !isSame(existing.labels, next.labels);
  const what = isSame(existing.copy, next.copy) ? "backups" : "second copy";
  note(deploy, "update", "volume", existing, `its ${isLabelled ? "labels" : what} changed`);
}

/** Returns warnings about data that is kept. */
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
