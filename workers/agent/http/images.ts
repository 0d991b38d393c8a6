// Serves the coordinator's requests about images: loads an image into Docker, inspects one, looks up its digest in
// its registry, or tries a login there.

import { registryOf } from "#core/model/access/registry-key.ts";
import type {
  CheckLoginRequest,
  LoginCheck,
  InspectImageRequest,
  InspectImageResponse,
  ResolveImageRequest,
  ResolveImageResponse,
} from "#core/protocol/image-calls.ts";
import { repositoryPathOf } from "../engine/image-reference.ts";
import type { HttpHandlerContext } from "./context.ts";

/**
 * How long an image upload may go without new data. After this time, the agent assumes that the coordinator has
 * disconnected, and requests the image from other nodes.
 */
export const IDLE_TIMEOUT_MS = 30_000;
const NO_REGISTRY_SETTINGS = { mirrors: [], insecureHosts: [], noProxy: [] } as const;

export async function loadImage(
  { images, core }: HttpHandlerContext,
  reference: string,
  compressed: AsyncIterable<Uint8Array>,
): Promise<void> {
  const { decompressed: decompress, withIdleTimeout } = await import("#images/streams.ts");
  await images.load(reference, decompress(withIdleTimeout(compressed, core.clock, IDLE_TIMEOUT_MS)));
}

export async function inspectImage(
  { engine, core }: HttpHandlerContext,
  { image, containerId, asksRegistry = false }: InspectImageRequest,
): Promise<InspectImageResponse> {
  const reference = containerId === undefined ? image : (core.engineView.container(containerId)?.imageId ?? "");
  const found = reference === "" ? undefined : await engine.inspectImage(reference);
  if (found === undefined && asksRegistry) {
    const { readDeclaredPaths } = await import("../images/registry-client.ts");
    const { registries = NO_REGISTRY_SETTINGS } = await engine.info();
    const login = core.assignments.logins[registryOf(image)];
    return { isPresent: false, volumes: await readDeclaredPaths(image, login, registries) };
  }
  if (found === undefined) return { isPresent: false, volumes: [] };
  const repositoryOf = (name: string): string => `${registryOf(name)}/${repositoryPathOf(name)}`;
  const digest = found.repoDigests?.find((name) => repositoryOf(name) === repositoryOf(image))?.split("@")[1];
  return {
    isPresent: true,
    ...(digest === undefined ? {} : { digest, mayBeLocal: digest === found.id }),
    volumes: found.volumes ?? [],
  };
}

export async function resolveImage(
  { engine, core }: Pick<HttpHandlerContext, "engine" | "core">,
  { image }: ResolveImageRequest,
): Promise<ResolveImageResponse> {
  const { resolveDigest } = await import("../images/registry-client.ts");
  const { registries = NO_REGISTRY_SETTINGS } = await engine.info();
  return await resolveDigest(image, core.assignments.logins[registryOf(image)], registries);
}

export async function checkLogin(
  { engine }: HttpHandlerContext,
  { host, ...login }: CheckLoginRequest,
): Promise<LoginCheck> {
  const { tryLogin } = await import("../images/registry-client.ts");
  return await tryLogin(host, login, (await engine.info()).registries ?? NO_REGISTRY_SETTINGS);
}
