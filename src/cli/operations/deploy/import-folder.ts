// Brings edited local files to their volume with an import, for a cluster whose coordinator or agents are older than
// davit 0.5.0. No rollback undoes that.

import { pack } from "tar-stream";
import type { WritableFolder } from "#compose/resources/local-mounts.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { bytesOf, type FolderVerdict } from "#core/volumes/folder-changes.ts";
import { type CliContext, printInfo } from "../../base/context.ts";
import { waitForOperation } from "../../base/poll.ts";
import { DEFAULT_TIMEOUT_MS } from "../wait/wait.ts";

/** A local folder, and its volume's data on one node. */
export type FolderCopy = {
  readonly folder: WritableFolder;
  readonly volume: VolumeView;
  readonly node: string;
  /** Compares the local folder with a volume on that node. */
  readonly compare: (volume: string) => Promise<FolderVerdict>;
};

/** Resolves when the files are in place. An import keeps the previous files, which are deleted only if no task wrote them. */
export async function importFolder(context: CliContext, { folder, volume, node, compare }: FolderCopy): Promise<void> {
  const client = await context.client();
  const earlierIds = new Set((await client("GET /v1/volumes")).map(({ id }) => id));
  await client.importVolume(volume.id, { node, allowEmpty: true }, archiveOf(folder));
  const progressCommand = `davit volume inspect ${volume.name}`;
  const imported = await waitForOperation(context, {
    read: () => client("GET /v1/volumes/{ref}", { ref: volume.id }),
    isDone: ({ transfer }) => transfer === undefined,
    describe: () => `${volume.name}: its services restart with the files of '${folder.path}'`,
    timeoutMs: DEFAULT_TIMEOUT_MS,
    operation: "the import",
    progressCommand,
  });
  if (imported === undefined || imported.transfer !== undefined || (await compare(volume.id)).kind === "replace")
    throw new DavitError(
      "unavailable",
      `the files of '${folder.path}' are not in place, so the deployment has stopped`,
      {
        hint: `${progressCommand} shows the import. Deploy again when it has ended`,
      },
    );
  for (const { id, name } of await client("GET /v1/volumes")) {
    if (earlierIds.has(id) || !name.startsWith(`${volume.name}.replaced-`)) continue;
    if ((await compare(id)).kind === "replace")
      await client("DELETE /v1/volumes/{ref}", { ref: id, data: true }).catch((error: unknown) =>
        printInfo(context, `warning: the previous files stay in ${name}: ${reasonOf(error)}`),
      );
    else
      printInfo(
        context,
        `warning: a task wrote to ${volume.name} just before it stopped. To go back to that data: davit volume use ${name}`,
      );
  }
}

async function* archiveOf({ entries }: WritableFolder): AsyncGenerator<Uint8Array> {
  const archive = pack();
  for (const entry of entries) {
    const name = `./${entry.path}`;
    if (entry.kind === "link") {
      archive.entry({ name, type: "symlink", linkname: entry.to });
      continue;
    }
    const header = {
      name: entry.path === "." ? "./" : name,
      type: entry.kind,
      mode: entry.mode,
      uid: entry.uid ?? 0,
      gid: entry.gid ?? 0,
    };
    archive.entry(header, Buffer.from(entry.kind === "file" ? bytesOf(entry) : []));
  }
  archive.finalize();
  yield* archive as AsyncIterable<Uint8Array>;
}
