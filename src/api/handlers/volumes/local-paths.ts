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
import { nodesWith, pinOf } from "#core/facts/volumes/copies.ts";
import { currentEditOf, isConfiguration } from "#core/facts/volumes/sent-files.ts";
import { supports, nodeSupports } from "#core/model/features.ts";
import type { Volume } from "#core/model/records.ts";
import { isStackName } from "#core/model/services/stack-name.ts";
import { matchesStack } from "#core/model/services/stack-name.ts";
import type { State } from "#core/model/world.ts";
import { withFirstDigest, listSentFiles } from "#core/volumes/sent-listing.ts";
import { type Handlers, requireStackAccess } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";

const FIRST_DOCKER_WITH_SUBPATHS = 26;

export function localPathHandlers(
  deps: ApiDependencies,
): Pick<Handlers<typeof contract>, "GET /v1/stacks/{name}/local-paths" | "GET /v1/volumes/{ref}/listing"> {
  const { backend, nodeStreamLimits } = deps;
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
          (status) =>
            supports(status, "localPaths") &&
            (!isConfined || Number.parseInt(status.engineVersion) >= FIRST_DOCKER_WITH_SUBPATHS),
        ),
      };
    },
    "GET /v1/volumes/{ref}/listing": async ({ params: { ref }, query, actor }) => {
      const world = backend.world();
      const volume = findByNameOrId("volume", world.state.volume.values(), ref);
      requireStackAccess(deps, actor, "volume.export", volume.stack);
      const withDigest = backend.dryRun((state, { hashBytes }) => unchanged(withFirstDigest(state, volume, hashBytes)));
      const takesEdits = canTakeEdits(world.state, volume);
      const lastSent = currentEditOf(world.state, volume) ?? withDigest.folder;
      const sent = { ...optionalField("sentDigest", lastSent?.digest), takesEdits };
      if (query.node === undefined)
        return { ...sent, ...(takesEdits && isConfiguration(world.state, volume) && { hasWrites: false }) };
      const sentFiles = backend.dryRun((state, { hashBytes }) =>
        unchanged(lastSent && listSentFiles(state, lastSent, hashBytes)),
      );
      const { node } = resolveDataSource(world.state, { ref, node: query.node, worldOf: () => world });
      return await nodeStreamLimits.during(actor, node, async () => ({
        ...sent,
        ...optionalField("sentFiles", sentFiles),
        files: await backend.listFiles(node.id, volume),
        ...(takesEdits && { hasWrites: await backend.hasWrites(node.id, withDigest) }),
      }));
    },
  };
}

function canTakeEdits(state: State, { id, folder }: Volume): boolean {
  const nodeIds = nodesWith(pinOf(state, id), "current").filter((nodeId) => state.node.has(nodeId));
  return folder !== undefined && nodeIds.every((nodeId) => nodeSupports(state, nodeId, "sentFiles"));
}
