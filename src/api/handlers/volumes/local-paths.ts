// Tells `davit deploy` what has become of the local files and folders that a stack mounts.

import { confinementOfScopes } from "#auth/roles.ts";
import type * as contract from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { unchanged } from "#core/commands/base/command.ts";
import { findByNameOrId } from "#core/commands/base/resolve.ts";
import { resolveDataSource } from "#core/commands/volumes/volume-transfers.ts";
import { confinedPatternsOf } from "#core/facts/access/confined-stacks.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import { copiesWith, nodesWith, pinOf } from "#core/facts/volumes/copies.ts";
import { currentEditOf, isConfiguration } from "#core/facts/volumes/sent-files.ts";
import { PREVIOUS_RELEASE, type Feature, supports } from "#core/model/features.ts";
import type { Volume } from "#core/model/records.ts";
import { isStackName } from "#core/model/services/stack-name.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";
import type { State } from "#core/model/world.ts";
import { withFirstDigest, listSentFiles } from "#core/volumes/sent-listing.ts";
import { type Handlers, requireStackAccess } from "../../server/bind.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { areLost, readDeployedFiles } from "./deployed-files.ts";

const FIRST_DOCKER_WITH_SUBPATHS = 26;

type Listings = "GET /v1/volumes/{ref}/listing" | "POST /v1/volumes/{ref}/listing" | "GET /v1/volumes/{ref}/sent-files";

export function localPathHandlers(
  deps: ApiDependencies,
): Pick<Handlers<typeof contract>, "GET /v1/stacks/{name}/local-paths" | Listings> {
  const { backend } = deps;
  return {
    "GET /v1/stacks/{name}/local-paths": ({ params: { name }, actor }) => {
      if (!isStackName(name)) throw new DavitError("invalid_input", `'${name}' is not a valid stack name`);
      const pattern = confinementOfScopes(actor.scopes);
      if (pattern !== undefined && !matchesStack(pattern, name)) requireStackAccess(deps, actor, "stack.deploy", name);
      const { state } = backend.world();
      const mounts = [...state.service.values()]
        .filter(({ stack }) => stack === name)
        .flatMap((service) => specOf(state, service).template.container.mounts);
      const isConfined = confinedPatternsOf(state, name).length > 0;
      return {
        copies: mounts.flatMap((mount) => (mount.kind === "config" || mount.kind === "folder" ? mount.name : [])),
        files: [...state.volume.values()].flatMap(({ stack, folder }) =>
          stack === name && folder?.isFile === true ? folder.path : [],
        ),
        supportsSubpaths: [...state.nodeStatus.values()].every(
          (status) => !isConfined || Number.parseInt(status.engineVersion) >= FIRST_DOCKER_WITH_SUBPATHS,
        ),
      };
    },
    ...listingHandlers(deps),
  };
}

function listingHandlers(deps: ApiDependencies): Pick<Handlers<typeof contract>, Listings> {
  const { backend, nodeStreamLimits } = deps;
  return {
    "GET /v1/volumes/{ref}/listing": async ({ params: { ref }, query, actor }) => {
      const world = backend.world();
      const volume = exportableVolume(deps, actor, ref);
      const withDigest = backend.dryRun((state, { hashBytes }) => unchanged(withFirstDigest(state, volume, hashBytes)));
      const takesEdits = nodesSupport(world.state, volume, PREVIOUS_RELEASE.protocol);
      const lastSent = currentEditOf(world.state, volume) ?? withDigest.folder;
      const sent = {
        ...optionalField("sentDigest", lastSent?.digest),
        takesEdits,
        mergesEdits: nodesSupport(world.state, volume, "mergedEdits"),
        ...((await areLost(world.state, backend.blobs, lastSent)) && { isLost: true }),
      };
      if (query.node === undefined)
        return { ...sent, ...optionalField("hasWrites", takesEdits ? reportedWrites(world.state, volume) : undefined) };
      const sentFiles = backend.dryRun((state, { hashBytes }) =>
        unchanged(lastSent && listSentFiles(state, lastSent, hashBytes)?.files),
      );
      const { node } = resolveDataSource(world.state, { ref, node: query.node, worldOf: () => world });
      return await nodeStreamLimits.during(actor, node, async () => ({
        ...sent,
        ...optionalField("sentFiles", sentFiles),
        files: await backend.listFiles(node.id, volume),
        ...(takesEdits && { hasWrites: await backend.hasWrites(node.id, withDigest) }),
      }));
    },
    "POST /v1/volumes/{ref}/listing": async ({ params: { ref }, query, body: { paths }, actor }) => {
      const world = backend.world();
      const volume = exportableVolume(deps, actor, ref);
      const { node } = resolveDataSource(world.state, { ref, node: query.node, worldOf: () => world });
      return { files: await nodeStreamLimits.during(actor, node, () => backend.listFiles(node.id, volume, paths)) };
    },
    "GET /v1/volumes/{ref}/sent-files": ({ params: { ref }, actor }) =>
      readDeployedFiles(backend, exportableVolume(deps, actor, ref)),
  };
}

/** The names and hashes of files tell something about them, so listing them takes the right to export them. */
function exportableVolume(deps: ApiDependencies, actor: Actor, ref: string): Volume {
  const volume = findByNameOrId("volume", deps.backend.world().state.volume.values(), ref);
  requireStackAccess(deps, actor, "volume.export", volume.stack);
  return volume;
}

function reportedWrites(state: State, volume: Volume): boolean | undefined {
  if (isConfiguration(state, volume)) return false;
  return copiesWith(pinOf(state, volume.id), "current").some(({ content }) => content === "written") || undefined;
}

function nodesSupport(state: State, { id, folder }: Volume, feature: Feature | number): boolean {
  const nodeIds = nodesWith(pinOf(state, id), "current").filter((nodeId) => state.node.has(nodeId));
  return folder !== undefined && nodeIds.every((nodeId) => supports(state.nodeStatus.get(nodeId), feature));
}
