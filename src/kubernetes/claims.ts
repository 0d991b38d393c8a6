// Builds the PersistentVolumeClaims of a stack, and the PersistentVolumes for its NFS shares. Pure.

import type { VolumeSpec } from "#core/model/services/service-spec.ts";
import { annotationsOf, type StackContext, findVolumeOrDefault } from "./base/context.ts";
import { type ManifestFields, type Manifest, formatValue } from "./base/manifest.ts";
import { dnsLabel, MAX_SUBDOMAIN_LENGTH, shortName } from "./base/names.ts";
import type { NfsShare, VolumePlan } from "./base/volumes.ts";

/**
 * Returns the standalone claims, which are not created from a StatefulSet's template. Leaves out the claims that are
 * expected to exist already.
 */
export function claimManifests(context: StackContext): readonly Manifest[] {
  return [...context.volumes]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([fullName, plan]) => {
      const volume = findVolumeOrDefault(context.stack, fullName);
      if (plan.kind === "nfs") return nfsManifests(context, volume, plan.name, plan.share);
      if (plan.kind === "claim" && plan.shouldCreate && !plan.isClaimTemplate) return [claimOf(context, volume, plan)];
      noteDroppedLabels(context, volume, plan);
      return [];
    });
}

/** Builds an entry of a StatefulSet's volumeClaimTemplates. `name` is the name of the volume in the pod. */
export function claimTemplate(context: StackContext, fullName: string, name: string): Manifest {
  const volume = findVolumeOrDefault(context.stack, fullName);
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { name, ...annotationFields(context, volume) },
    spec: claimSpec(context, "ReadWriteOnce"),
  };
}

type ClaimPlan = Extract<VolumePlan, { readonly kind: "claim" }>;

function claimOf(context: StackContext, volume: VolumeSpec, { name, isReadWriteMany }: ClaimPlan): Manifest {
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { name, labels: context.labels, ...annotationFields(context, volume) },
    spec: claimSpec(context, isReadWriteMany ? "ReadWriteMany" : "ReadWriteOnce"),
  };
}

function claimSpec({ options }: StackContext, mode: string): ManifestFields {
  return {
    accessModes: [mode],
    storageClassName: options.storageClass,
    resources: { requests: { storage: options.volumeSize } },
  };
}

/**
 * Builds a PersistentVolume for an existing NFS share, and a claim that is bound to it. The volume is retained when the
 * claim is deleted.
 */
function nfsManifests(context: StackContext, volume: VolumeSpec, name: string, share: NfsShare): readonly Manifest[] {
  const { server, path, readOnly, mountOptions } = share;
  const { volumeSize, namespace } = context.options;
  // PersistentVolumes are cluster-scoped, so the name includes the namespace and the stack.
  const prefix = namespace === undefined ? context.stack.name : `${namespace}-${context.stack.name}`;
  const volumeName = dnsLabel(`${prefix}-${name}`, MAX_SUBDOMAIN_LENGTH);
  const accessModes = ["ReadWriteMany"];
  const metadata = { labels: context.labels, ...annotationFields(context, volume) };
  return [
    {
      apiVersion: "v1",
      kind: "PersistentVolume",
      metadata: { name: volumeName, ...metadata },
      spec: {
        capacity: { storage: volumeSize },
        accessModes,
        persistentVolumeReclaimPolicy: "Retain",
        storageClassName: "",
        mountOptions: mountOptions.length === 0 ? undefined : mountOptions,
        nfs: { server, path, readOnly: readOnly || undefined },
      },
    },
    {
      apiVersion: "v1",
      kind: "PersistentVolumeClaim",
      metadata: { name, ...metadata },
      spec: { accessModes, storageClassName: "", volumeName, resources: { requests: { storage: volumeSize } } },
    },
  ];
}

function annotationFields(
  context: StackContext,
  volume: VolumeSpec,
): { readonly annotations?: Readonly<Record<string, string>> } {
  const addNote = context.noteAdderFor(`volumes.${shortName(volume.name, context.stack.name)}`);
  const annotations = annotationsOf(volume.labels, "labels", addNote);
  return annotations === undefined ? {} : { annotations };
}

function noteDroppedLabels(context: StackContext, volume: VolumeSpec, plan: VolumePlan): void {
  const hasClaim = plan.kind === "claim" && plan.shouldCreate;
  if (hasClaim || Object.keys(volume.labels).length === 0) return;
  context.noteAdderFor(`volumes.${shortName(volume.name, context.stack.name)}`)(
    "labels",
    `${formatValue(volume.labels)}: there is no PersistentVolumeClaim that could have them`,
    "remove them",
  );
}
