// Decides whether a change lets new code touch a stack's data, so that the stack is backed up first. Pure.

import { imageRequestOf } from "../../assignments/move-images.ts";
import { clusterBackupOf } from "../../backups/cluster/entries.ts";
import { canonicalJson } from "../../base/canonical.ts";
import type { NodeId } from "../../base/ids.ts";
import { servicesOfStack } from "../../facts/cluster/deployments.ts";
import { isRehearsal } from "../../facts/cluster/rebuild.ts";
import { servicesAwaiting } from "../../facts/services/completion.ts";
import { currentVersion } from "../../facts/services/current-version.ts";
import { canReachOtherData } from "../../facts/volumes/reachable-data.ts";
import { isConfiguration } from "../../facts/volumes/sent-files.ts";
import { stateAfter } from "../../model/draft-state.ts";
import { BUNDLE_FOLDER, isServerlessFunction } from "../../model/functions/function.ts";
import type { Change, Service, ServiceVersion } from "../../model/records.ts";
import { isProgram } from "../../model/services/program.ts";
import type { State } from "../../model/world.ts";
import type { PrepareImageRequest } from "../../protocol/image-calls.ts";
import type { CommandContext } from "../base/command.ts";
import { dataByStack } from "./cluster-run-plan.ts";

const CODE_ID_CHARS = 16;

export type NodeImage = { readonly nodeId: NodeId; readonly request: PrepareImageRequest };

/**
 * `code` identifies the new images, mounted files and migrations: one hash each, or TAG@DIGEST as two hashes. `images` are those that
 * the nodes are going to need.
 */
export type NewCode = {
  readonly stack: string;
  readonly code: readonly string[];
  readonly images: readonly NodeImage[];
};

/** Returns nothing in a cluster that is not backed up. A rollback is urgent, and its code has run before. */
export function newCodeIn(before: State, changes: readonly Change[], context: CommandContext): readonly NewCode[] {
  const backup = clusterBackupOf(before);
  if (backup === undefined || isRehearsal(before)) return [];
  const changed = changes
    .flatMap((change) => (change.kind === "service" && change.op === "put" ? change.record : []))
    .filter(({ id, version, isRollback }) => !isRollback && before.service.get(id)?.version !== version)
    .filter(({ stack }) => stack !== undefined);
  if (changed.length === 0) return [];
  const idOf = (text: string): string => context.hash(text).slice(0, CODE_ID_CHARS);
  const [after, data] = [stateAfter(before, changes), dataByStack(before, backup)];
  return [...Map.groupBy(changed, ({ stack = "" }) => stack)].flatMap(([stack, services]) => {
    const own = (data.get(stack) ?? []).filter(
      ({ volume }) => volume === undefined || !isConfiguration(before, volume),
    );
    if (own.length === 0) return [];
    const removed =
      servicesOfStack(before, stack).length > 0
        ? undefined
        : backup.ofRemovedStacks?.find((one) => one.stack === stack && one.code !== undefined);
    const code = services.flatMap((service) => {
      if (removed?.code?.includes(wholeCodeIdOf(after, service, context)) === true) return [];
      const version = currentVersion(after, service);
      const old = before.service.get(service.oneOffSourceId ?? service.id);
      const previous = old && currentVersion(before, old);
      const { container } = version.spec.template;
      const mountsData = container.mounts.some(({ kind }) => kind === "volume" || kind === "bind");
      const touchesData =
        own.some((one) => one.services.some(({ id }) => id === old?.id)) ||
        (old === undefined && mountsData) ||
        canReachOtherData(after, version.spec);
      const isMigration = servicesAwaiting(after, service).length > 0;
      const changedCode = [
        ...(hasOtherImage(previous, version) ? [imageOf(version).map(idOf).join("@")] : []),
        ...(previous === undefined || isServerlessFunction(container)
          ? []
          : editedFilesOf(previous, version).map(idOf)),
      ];
      if (changedCode.length > 0 && (touchesData || isMigration)) return changedCode;
      return isMigration && previous?.templateHash !== version.templateHash ? idOf(version.templateHash) : [];
    });
    const images = services.flatMap((service) => imagesFor(after, service, currentVersion(after, service)));
    return code.length === 0 ? [] : { stack, code, images };
  });
}

/** Identifies all that counts as a service's code. It is recorded when the service's versions are deleted. */
export function wholeCodeIdOf(state: State, service: Service, { hash }: CommandContext): string {
  const version = currentVersion(state, service);
  const migration = servicesAwaiting(state, service).length > 0 ? version.templateHash : "";
  return hash(canonicalJson([service.name, imageOf(version), filesOf(version), migration])).slice(0, CODE_ID_CHARS);
}

/** All functions have the same image, and their code is a folder. */
function imageOf({ spec, imageDigest }: ServiceVersion): readonly string[] {
  const { container } = spec.template;
  return isServerlessFunction(container)
    ? [canonicalJson(container.mounts.filter(({ target }) => target === BUNDLE_FOLDER))]
    : [container.image, ...(imageDigest === undefined ? [] : [imageDigest])];
}

/** A mounted file may be a script. */
function filesOf({ spec }: ServiceVersion): readonly string[] {
  return spec.template.container.mounts.flatMap((mount) => {
    if (mount.kind === "volume") return mount.edit ?? [];
    return mount.kind === "config" || mount.kind === "folder" ? canonicalJson(mount) : [];
  });
}

/** Returns one text for all files that the version brings, if it brings any. */
function editedFilesOf(previous: ServiceVersion, version: ServiceVersion): readonly string[] {
  const known = new Set(filesOf(previous));
  const edited = filesOf(version).filter((file) => !known.has(file));
  return edited.length === 0 ? [] : [edited.join()];
}

/** `davit run` knows only the tag of an image, and the deployment after it knows the digest too. */
export function isSameCode(a: string, b: string): boolean {
  return a === b || a.startsWith(`${b}@`) || b.startsWith(`${a}@`);
}

/** A digest that was not known before is no change. */
export function hasOtherImage(previous: ServiceVersion | undefined, version: ServiceVersion): boolean {
  if (previous === undefined) return true;
  const imageDigest = previous.imageDigest ?? version.imageDigest;
  const same = { ...previous, ...(imageDigest && { imageDigest }) };
  return canonicalJson(imageOf(same)) !== canonicalJson(imageOf(version));
}

/** The next tasks of a service mostly go to the nodes of its present ones. */
export function imagesFor(state: State, { id }: Pick<Service, "id">, version: ServiceVersion): readonly NodeImage[] {
  if (isServerlessFunction(version.spec.template.container) || isProgram(version.spec.template.container)) return [];
  const nodeIds = state.task
    .values()
    .flatMap(({ serviceId, desired, nodeId }) => (serviceId === id && desired === "running" && nodeId ? [nodeId] : []));
  return [...new Set(nodeIds)].map((nodeId) => ({ nodeId, request: imageRequestOf(version) }));
}
