// A name such as `shop_a_data` fits the stacks `shop` and `shop_a`, and may have changed hands since the coordinator's
// backup. After a restore, a confined stack's service can then use an object that is recorded as somebody else's. davit
// cannot tell who is right. So the service keeps running, and the object gets no new owner, user, import, restore or
// secret value. Services that already refer to it can still start. Pure.

import { deepEqual } from "../base/canonical.ts";
import { mayBeTokenVersion } from "../facts/access/confined-stacks.ts";
import { itemsMissingAfterRestore } from "../facts/cluster/missing-items.ts";
import { hasTerminated } from "../facts/services/tasks.ts";
import { declaredVolumeName } from "../facts/volumes/per-replica-volumes.ts";
import { versionsInUse } from "../grants/missing-grants.ts";
import { isOthers } from "../grants/owners.ts";
import { StackScope } from "../grants/stack-scope.ts";
import { grantOf, isGranted } from "../model/access/grants.ts";
import { secretUses } from "../model/access/secret.ts";
import type { Change, ServiceVersion } from "../model/records.ts";
import type { ServiceSpec } from "../model/services/service-spec.ts";
import { type State, versionKey } from "../model/world.ts";
import type { Commit, Exposure } from "./exposure.ts";

type DataObject = { readonly kind: "volume" | "secret"; readonly name: string };
/** `userStack` is set if a service of that stack starts to use the object. */
type AffectedObject = DataObject & { readonly userStack?: string | undefined };

/** Finds the objects with a disputed name that the commit claims, fills or starts to use. */
export function disputedNames({ before, after, changes, stacks }: Commit): readonly Exposure[] {
  if (stacks.length === 0) return [];
  const affected: readonly AffectedObject[] = [
    ...changes.flatMap((change) => affectedObjects(before, after, change)),
    ...releasedVolumes(before, after),
  ];
  return stacks.flatMap((stack) => {
    const objects = affected.filter(({ name, userStack }) => name.startsWith(`${stack}_`) && userStack !== stack);
    return objects.length === 0 ? [] : disputesOf(after, stack, objects);
  });
}

/** Returns what the change gives a new owner, new contents or a new user. */
function affectedObjects(before: State, after: State, change: Change): readonly AffectedObject[] {
  if (change.op !== "put") return [];
  if (change.kind === "secret") {
    const { id, name, value } = change.record;
    return before.secret.get(id)?.value === value ? [] : [{ kind: "secret", name }];
  }
  if (change.kind === "service") {
    const { id, version, stack } = change.record;
    const objectsIn = (state: State, number = 0): readonly DataObject[] =>
      objectsOf(state.serviceVersion.get(versionKey(id, number))?.spec);
    const earlier = new Set(objectsIn(before, before.service.get(id)?.version).map(keyOf));
    return objectsIn(after, version).flatMap((one) => (earlier.has(keyOf(one)) ? [] : { ...one, userStack: stack }));
  }
  return affectedVolumeIds(before, change)
    .flatMap((id) => after.volume.get(id) ?? [])
    .map((volume) => ({ kind: "volume", name: declaredVolumeName(volume) }));
}

function affectedVolumeIds(before: State, change: Extract<Change, { op: "put" }>): readonly string[] {
  const { id } = change.record;
  if (change.kind === "volume")
    return [undefined, before.volume.get(id)?.stack].includes(change.record.stack) ? [] : [id];
  if (change.kind === "volumeTransfer")
    return change.record.from === undefined && !before.volumeTransfer.has(id) ? change.record.volumeIds : [];
  if (change.kind !== "volumeBackup" || change.record.run?.kind !== "restore") return [];
  return deepEqual(change.record.run, before.volumeBackup.get(id)?.run) ? [] : [id];
}

/** Returns the volumes on which a restored service has been waiting, and can now start. */
function releasedVolumes(before: State, after: State): readonly DataObject[] {
  const heldIn = (state: State): readonly string[] =>
    itemsMissingAfterRestore(state).flatMap((item) =>
      item.kind === "service" && after.service.has(item.serviceId ?? "") ? (item.heldVolumes ?? []) : [],
    );
  const released = new Set(heldIn(before)).difference(new Set(heldIn(after)));
  return [...after.volume.values()]
    .filter(({ name }) => released.has(name))
    .map((volume) => ({ kind: "volume", name: declaredVolumeName(volume) }));
}

function disputesOf(state: State, stack: string, objects: readonly DataObject[]): readonly Exposure[] {
  const scope = new StackScope(state, stack);
  const others = objects.filter(
    (one) => isOthers(scope.ownerOf(one.kind, one.name)) && !isGranted(scope.grants, keyOf(one)),
  );
  if (others.length === 0) return [];
  const uses = versionsInUse(state, stack)
    .filter((version) => mayBeTokenVersion(state, version) && mayRun(state, version))
    .flatMap(({ spec }) => objectsOf(spec).map((object) => ({ key: keyOf(object), service: spec.name })));
  const usesByKey = Map.groupBy(uses, ({ key }) => key);
  return [...new Map(others.map((one) => [keyOf(one), one]))].flatMap(([key, { kind, name }]) => {
    const services = [...new Set(usesByKey.get(key)?.map(({ service }) => service))];
    if (services.length === 0) return [];
    const isUnclaimed = kind === "volume" && scope.isUnclaimedVolume(name);
    return { cause: "disputed_name", stack, kind, name, services, isUnclaimed };
  });
}

/** A confined token cannot start a stopped service or resume a job that lacks a grant. */
function mayRun(state: State, { serviceId }: ServiceVersion): boolean {
  const service = state.service.get(serviceId);
  if (service !== undefined && service.stopped !== true && service.job?.suspended !== true) return true;
  return state.task
    .values()
    .some(
      (task) =>
        task.serviceId === serviceId && task.nodeId !== undefined && !hasTerminated(state.taskStatus.get(task.id)),
    );
}

function objectsOf(spec: ServiceSpec | undefined): readonly DataObject[] {
  if (spec === undefined) return [];
  const { container } = spec.template;
  return [
    ...container.mounts.flatMap((mount) => (mount.kind === "volume" ? { kind: mount.kind, name: mount.volume } : [])),
    ...secretUses(container).map(({ secret }) => ({ kind: "secret", name: secret }) as const),
  ];
}

function keyOf({ kind, name }: DataObject): string {
  return grantOf(kind, name);
}
