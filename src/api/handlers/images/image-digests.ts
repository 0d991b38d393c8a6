// Resolves image tags to digests for deployments, updates and restarts. The nodes query the registries, because they
// have the network access and the CA certificates for pulling images. The coordinator may lack both.

import type { ImageCheckView } from "#contract/services/images.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { Command, DigestLookup, DigestSource } from "#core/commands/base/command.ts";
import { shouldResolveTag, runningDigest } from "#core/commands/images/image-digests.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import type { ResolveImageResponse } from "#core/protocol/image-calls.ts";
import type { Backend } from "../../backend/backend.ts";

/**
 * Maximum number of nodes that are asked whether they already have the image. This limits the requests in a large
 * cluster.
 */
const MAX_INSPECTED_NODES = 32;
/** Maximum number of nodes that query the registry. Several nodes do so, because some may be unable to reach it. */
const MAX_RESOLVING_NODES = 3;
const LOCAL_ONLY_IMAGE_RESULT = { reason: "it was built or loaded on a node" } as const;

type ResolvedCommand<Result> = { readonly command: Command<Result>; readonly warnings: readonly string[] };

/**
 * Resolves the image tags that the command needs, and returns a command that uses the resulting digests. If a tag
 * cannot be resolved, the command runs without a new digest. But if `pull` is set and the service already has a digest
 * for that tag, this function throws `unavailable`.
 */
export async function withImageDigests<Result>(
  backend: Backend,
  command: Command<Result>,
  { pull = false, isDeployment = false }: { readonly pull?: boolean | undefined; readonly isDeployment?: boolean } = {},
): Promise<ResolvedCommand<Result>> {
  const commandWith =
    (digestOf: DigestSource["digestOf"]): Command<Result> =>
    (state, context) =>
      command(state, { ...context, digests: { pull, isDeployment, digestOf } });
  const keyOf = ({ image, refresh }: DigestLookup): string => `${image} ${refresh}`;
  const lookups = new Map<string, DigestLookup>();
  // The tags for which a service already has a digest.
  const pinnedImages = new Set<string>();
  // The dry run finds the tags, and rejects an invalid request before any registry is asked.
  const collectTags = commandWith((lookup, current) => {
    lookups.set(keyOf(lookup), lookup);
    if (current !== undefined) pinnedImages.add(lookup.image);
    return undefined;
  });
  backend.dryRun((state, context) => ({ ...collectTags(state, context), isBeforeDigestLookup: true }));
  const digests = new Map<string, string>();
  const warnings: string[] = [];
  const resolve = async (lookup: DigestLookup): Promise<void> => {
    const result = await resolveTag(backend, lookup);
    if ("digest" in result) return void digests.set(keyOf(lookup), result.digest);
    const message = `cannot look for a newer ${lookup.image}: ${result.reason}`;
    if (pull && pinnedImages.has(lookup.image))
      throw new DavitError("unavailable", `${message}; nothing was deployed`, {
        hint: "try again later, or leave out --pull to keep the current images",
      });
    // Without a digest, a node would run whatever it has under the tag, which may be an image that was rolled back.
    const fallback =
      pinnedImages.has(lookup.image) || result === LOCAL_ONLY_IMAGE_RESULT
        ? undefined
        : runningDigest(backend.world().state, lookup.image);
    if (fallback !== undefined) digests.set(keyOf(lookup), fallback);
    if (pinnedImages.has(lookup.image)) warnings.push(`${message}; its services keep their present image`);
    else if (lookup.refresh) warnings.push(message);
  };
  await Promise.all([...lookups.values()].map(resolve));
  return { command: commandWith((lookup) => digests.get(keyOf(lookup))), warnings: warnings.toSorted() };
}

/** Compares the digest of each service with the digest that its tag has now. */
export async function checkImages(backend: Backend, stack: string | undefined): Promise<readonly ImageCheckView[]> {
  const { state } = backend.world();
  const versions = [...state.service.values()]
    .filter((service) => stack === undefined || service.stack === stack)
    .map((service) => currentVersion(state, service))
    .filter(({ spec }) => shouldResolveTag(spec))
    .toSorted((a, b) => (a.spec.name < b.spec.name ? -1 : 1));
  const lookups = new Map<string, Promise<ResolveImageResponse>>();
  const views = versions.map(async ({ spec, imageDigest }): Promise<ImageCheckView> => {
    const { image } = spec.template.container;
    const lookup = lookups.get(image) ?? resolveTag(backend, { image, refresh: true });
    lookups.set(image, lookup);
    const result = await lookup;
    const view = { service: spec.name, image, ...optionalField("digest", imageDigest) };
    if ("reason" in result) return { ...view, state: "unknown", reason: result.reason };
    if (imageDigest === undefined)
      return {
        ...view,
        latestDigest: result.digest,
        state: "unknown",
        reason: "the deployed version of the service records no digest; `davit deploy --pull` records one",
      };
    return { ...view, latestDigest: result.digest, state: result.digest === imageDigest ? "current" : "outdated" };
  });
  return await Promise.all(views);
}

/**
 * Unless `refresh` is set, the image that the nodes already have under the tag is preferred to the registry's. Edge
 * nodes are not asked: they are slow, and a stolen one must not choose the image of other nodes.
 */
async function resolveTag(backend: Backend, { image, refresh }: DigestLookup): Promise<ResolveImageResponse> {
  const { state, presence } = backend.world();
  const nodeIds = mainSiteNodes(state)
    .map(({ id }) => id)
    .filter((id) => presence.get(id) === "ready");
  const inspections = await Promise.all(
    nodeIds.slice(0, MAX_INSPECTED_NODES).map(async (id) => {
      const local = await backend.inspectImage(id, { image }).catch(() => undefined);
      return local === undefined ? [] : [{ id, ...local }];
    }),
  );
  const nodes = inspections.flat().toSorted((a, b) => Number(b.isPresent) - Number(a.isPresent));
  if (nodes.length === 0)
    return { reason: "no node can query the image's registry: the nodes are down, or do not answer" };
  const localDigests = new Set(nodes.filter(({ isPresent }) => isPresent).map(({ digest }) => digest));
  if (!refresh && localDigests.has(undefined)) return LOCAL_ONLY_IMAGE_RESULT;
  // As in Docker, an image that a node already has is not updated. The registry is still asked for that image's digest,
  // because the other nodes must be able to pull the same image.
  const reference = !refresh && localDigests.size === 1 ? `${image}@${[...localDigests].join("")}` : image;
  // Only the registry can tell whether an image in containerd's store was pulled.
  const doubtful = nodes.flatMap(({ digest, mayBeLocal }) =>
    !refresh && mayBeLocal === true ? `${image}@${digest}` : [],
  );
  const askers = nodes.slice(0, MAX_RESOLVING_NODES).map(({ id }) => id);
  const answer = askRegistry(backend, askers, reference);
  const confirmations = await Promise.all(
    [...new Set(doubtful)].map((name) => (name === reference ? answer : askRegistry(backend, askers, name))),
  );
  const isLocal = confirmations.some((one) => "reason" in one && one.isUnknown === true);
  return isLocal ? LOCAL_ONLY_IMAGE_RESULT : await answer;
}

/** Returns the first digest that a node reports, or else the first node's reason. */
async function askRegistry(backend: Backend, nodeIds: readonly NodeId[], image: string): Promise<ResolveImageResponse> {
  const answers = nodeIds.map((id) =>
    backend.resolveImage(id, image).catch((error: unknown) => ({ reason: reasonOf(error) })),
  );
  const digestOf = async (answer: Promise<ResolveImageResponse>): Promise<ResolveImageResponse> =>
    "digest" in (await answer) ? answer : Promise.reject(new Error("no digest"));
  return await Promise.any(answers.map(digestOf)).catch(() => answers[0] ?? { reason: "no node has answered" });
}
