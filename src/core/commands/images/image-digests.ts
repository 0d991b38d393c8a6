// Decides which image digest a service version uses. The digest is stored outside the specification, so that an
// unchanged Compose file still matches the deployed specification. Pure.

import { isServerlessFunction } from "../../model/functions/function.ts";
import type { ServiceVersion } from "../../model/records.ts";
import { isClusterImage, normalizeImageName, withShortDigest, splitDigest } from "../../model/services/image.ts";
import { isProgram } from "../../model/services/program.ts";
import { isJobMode, type ServiceSpec } from "../../model/services/service-spec.ts";
import { templateHashOf } from "../../model/services/spec-hash.ts";
import { type State, versionKey } from "../../model/world.ts";
import { canResize } from "../../plan/rollout/resize.ts";
import { ChangeSet } from "../base/change-set.ts";
import type { CommandContext, CommandOutcome } from "../base/command.ts";

/**
 * Whether davit resolves the image tag of this specification and records the digest in its versions. False for a job
 * with `pull_policy: always`, because each run of the job pulls the tag.
 */
export function shouldResolveTag({ mode, template: { container } }: ServiceSpec): boolean {
  const { image, pullPolicy } = container;
  if (isServerlessFunction(container) || isProgram(container)) return false;
  if (isClusterImage(image) || splitDigest(image).digest !== undefined) return false;
  return pullPolicy === "missing" || (pullPolicy === "always" && !isJobMode(mode));
}

/** Returns the digest that a service runs after a change to `spec`. */
export function nextImageDigest(
  current: ServiceVersion | undefined,
  spec: ServiceSpec,
  context: CommandContext,
  isRestart = false,
): string | undefined {
  if (!shouldResolveTag(spec)) return undefined;
  const { digests } = context;
  const { image, pullPolicy } = spec.template.container;
  const hasSameTag = normalizeImageName(current?.spec.template.container.image ?? "") === normalizeImageName(image);
  const keptDigest = hasSameTag ? current?.imageDigest : undefined;
  const keepsTasks =
    current !== undefined &&
    (hasSameTemplate(current, spec, context) || canResize(current.spec.template, spec.template));
  const policyApplies = isRestart || !keepsTasks || digests?.isDeployment === true;
  const refresh = digests?.pull === true || (pullPolicy === "always" && policyApplies);
  if (!refresh && (keptDigest !== undefined || keepsTasks)) return keptDigest;
  return digests?.digestOf({ image, refresh }, keptDigest) ?? keptDigest;
}

/**
 * Returns the digest that running tasks use for this tag. If the tasks belong to several service versions, returns the
 * digest of the newest version.
 */
export function runningDigest(state: State, image: string): string | undefined {
  return [...state.task.values()]
    .filter(({ id }) => state.taskStatus.get(id)?.state === "running")
    .flatMap(({ serviceId, specVersion }) => state.serviceVersion.get(versionKey(serviceId, specVersion)) ?? [])
    .filter(({ spec }) => normalizeImageName(spec.template.container.image) === normalizeImageName(image))
    .toSorted((a, b) => b.createdAtMs - a.createdAtMs)[0]?.imageDigest;
}

/**
 * Returns the hash of a new version's task template. The hash includes the digest, so a new digest causes the tasks to
 * be replaced. If the digest was recorded only after the deployment, the hash does not include it. Later versions with
 * the same template then keep that hash.
 */
export function nextTemplateHash(
  current: ServiceVersion | undefined,
  spec: ServiceSpec,
  imageDigest: string | undefined,
  context: CommandContext,
): string {
  if (current !== undefined && current.imageDigest === imageDigest && hasSameTemplate(current, spec, context))
    return current.templateHash;
  return templateHashWith(spec, imageDigest, context);
}

/**
 * Whether the version has the task template of `spec`. Compares hashes, because a version that was rebuilt after a
 * restore of the coordinator lacks some fields.
 */
function hasSameTemplate(version: ServiceVersion, spec: ServiceSpec, context: CommandContext): boolean {
  return [undefined, version.imageDigest].some(
    (digest) => templateHashWith(spec, digest, context) === version.templateHash,
  );
}

function templateHashWith(spec: ServiceSpec, imageDigest: string | undefined, { hash }: CommandContext): string {
  const templateHash = templateHashOf(spec, hash);
  return imageDigest === undefined ? templateHash : hash(`${templateHash}@${imageDigest}`);
}

/** Describes a change of the digest under the same tag, such as "image web:1@0a1b2c3d4e5f → web:1@6a7b8c9d0e1f". */
export function describeDigestChange(
  before: ServiceVersion,
  after: Pick<ServiceVersion, "spec"> & { readonly imageDigest?: string | undefined },
): readonly string[] {
  const { image } = after.spec.template.container;
  if (before.spec.template.container.image !== image || before.imageDigest === after.imageDigest) return [];
  const withDigest = (digest: string | undefined): string =>
    digest === undefined ? image : withShortDigest(`${image}@${digest}`);
  return [`image ${withDigest(before.imageDigest)} → ${withDigest(after.imageDigest)}`];
}

/**
 * Stores the image digest that a version's tasks already use. The digest goes into every version of the service that
 * has the same task template and no digest yet. No task is replaced.
 */
export function adoptImageDigest(
  state: State,
  { serviceId, templateHash }: ServiceVersion,
  imageDigest: string,
): CommandOutcome<void> {
  const changeSet = new ChangeSet();
  for (const version of state.serviceVersion.values())
    if (version.serviceId === serviceId && version.templateHash === templateHash && version.imageDigest === undefined)
      changeSet.addChange({ op: "put", kind: "serviceVersion", record: { ...version, imageDigest } });
  return changeSet.finish(undefined);
}
