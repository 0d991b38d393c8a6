// Predicts whether the target of a move can get the images of its tasks, without downloading them. The move itself does
// not rely on this, because Docker may have a way to a registry that the agent lacks.

import { imagesForMove } from "#core/assignments/move-images.ts";
import { DavitError } from "#core/base/errors.ts";
import { nodeName } from "#core/facts/nodes/nodes.ts";
import { siteOf } from "#core/facts/nodes/sites.ts";
import { nodeSupports } from "#core/model/features.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { copyNameOf, isClusterImage } from "#core/model/services/image.ts";
import { isProgram } from "#core/model/services/program.ts";
import type { VolumeTransfer } from "#core/model/volumes/volume-transfer.ts";
import type { Backend } from "../../backend/backend.ts";

/** Throws `conflict` if the target lacks an image, and neither its registry nor the source offers it. */
export async function checkImagesForMove(backend: Backend, volume: string, transfer: VolumeTransfer): Promise<void> {
  const { state } = backend.world();
  for (const { image, mayPull } of imagesForMove(state, transfer)) {
    if (isClusterImage(image) || isServerlessFunction({ image }) || isProgram({ image })) continue;
    if ((await backend.inspectImage(transfer.to, { image })).isPresent) continue;
    const answer = mayPull ? await backend.resolveImage(transfer.to, image) : { reason: "its pull policy is 'never'" };
    if ("reason" in answer && !(mayPull && (await canCopy(backend, transfer, image))))
      throw new DavitError(
        "conflict",
        `cannot move volume ${volume} unless ${nodeName(state, transfer.to)} gets the image ${image}: ${answer.reason}`,
        { hint: "make the image available in its registry, or send it with `davit image push` and deploy again" },
      );
  }
}

async function canCopy(backend: Backend, { from, to }: VolumeTransfer, image: string): Promise<boolean> {
  const { state } = backend.world();
  const [source, target] = [from, to].map((id) => {
    const node = id === undefined ? undefined : state.node.get(id);
    if (node === undefined || !nodeSupports(state, node.id, "imageCopies")) return undefined;
    return { id: node.id, site: siteOf(node), arch: state.nodeStatus.get(node.id)?.platform.arch };
  });
  if (source === undefined || source.site !== target?.site || source.arch !== target.arch) return false;
  return copyNameOf(image) !== undefined && (await backend.inspectImage(source.id, { image })).isPresent;
}
