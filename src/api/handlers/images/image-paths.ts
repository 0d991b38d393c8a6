// Finds out where the old and the new image of a service with data declare that data. No image is pulled for it.

import { imageRequestOf } from "#core/assignments/move-images.ts";
import type { Danger } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { type Command, withDangers } from "#core/commands/base/command.ts";
import { type ImageChange, imageChangesOnData, imagePathDangers } from "#core/facts/dangers/image-paths.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import type { ServiceVersion } from "#core/model/records.ts";
import { declaredPathsOf, readJson } from "#images/config.ts";
import type { Backend } from "../../backend/backend.ts";

export async function withImagePaths<Result>(backend: Backend, command: Command<Result>): Promise<Command<Result>> {
  const changes = backend.dryRun((state, context) => {
    const outcome = command(state, context);
    return { ...outcome, result: imageChangesOnData(state, stateAfter(state, outcome.changes)) };
  });
  const dangers = (await Promise.all(changes.map((change) => dangersOf(backend, change)))).flat();
  return dangers.length === 0 ? command : withDangers(command, () => dangers);
}

async function dangersOf(backend: Backend, change: ImageChange): Promise<readonly Danger[]> {
  const oldPaths = await pathsOf(backend, change.nodeId, change.from);
  if (!change.targets.some((target) => oldPaths.includes(target))) return [];
  return imagePathDangers(change, oldPaths, await pathsOf(backend, change.nodeId, change.to));
}

/** Returns none if the image cannot be read. The node cannot get it either then, so its update stops nothing. */
async function pathsOf(backend: Backend, nodeId: NodeId, version: ServiceVersion): Promise<readonly string[]> {
  const { state, presence } = backend.world();
  const { image, mayPull } = imageRequestOf(version);
  const stored = state.image.values().find(({ reference }) => reference === image);
  const askedId = [nodeId, ...state.node.keys()].find((id): id is NodeId => presence.get(id as NodeId) === "ready");
  try {
    if (stored !== undefined) return declaredPathsOf(await readJson(backend.blobs, stored.config.digest));
    return askedId === undefined ? [] : (await backend.inspectImage(askedId, { image, asksRegistry: mayPull })).volumes;
  } catch {
    return [];
  }
}
