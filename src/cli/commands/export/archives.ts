// Downloads the data and the stored images of a stack into an export.

import type { EventView } from "#contract/cluster/system.ts";
import type { ExportedData, ExportedService } from "#contract/services/stack-export.ts";
import { DavitError } from "#core/base/errors.ts";
import { describeOutsidePaths } from "#core/facts/volumes/outside-paths.ts";
import { shortReference } from "#core/model/services/image.ts";
import { EXPORT_FOLDER } from "./layout.ts";
import type { Destination } from "./mounted-files.ts";

/** `archive` is a path in the export's directory. */
export type SavedData = ExportedData & { readonly archive: string };
export type SavedImage = { readonly reference: string; readonly archive: string };

/** The number keeps names apart that differ only in other characters. */
function archivePlace(folder: string, name: string, index: number): string {
  return `${EXPORT_FOLDER}/${folder}/${index + 1}-${
    name
      .match(/[\w-]+/g)
      ?.join("-")
      .slice(0, 100) ?? ""
  }.tar`;
}

export async function saveImages(
  { client, stack, folder }: Destination,
  services: readonly ExportedService[],
  onStart: (name: string) => void,
): Promise<readonly SavedImage[]> {
  const names = new Map(
    services.flatMap(({ image, storedImageName: name }) => (name === undefined ? [] : [[image, name]])),
  );
  const saved = [...names].map(([reference, name], index) => ({
    reference,
    archive: archivePlace("images", name, index),
  }));
  for (const { reference, archive } of saved) {
    onStart(shortReference(reference));
    await folder.addArchive(archive, client.exportStackImage(stack, reference));
  }
  return saved;
}

/** Throws unless each archive is complete and crash-consistent. Data that davit can never read gets a warning. */
export async function saveData(
  destination: Destination,
  all: readonly ExportedData[],
  onStart: (name: string) => void,
): Promise<{ readonly saved: readonly SavedData[]; readonly warnings: readonly string[] }> {
  const saved: SavedData[] = [];
  const warnings: string[] = [];
  for (const [index, data] of all.entries()) {
    const archive = archivePlace("data", data.name, index);
    if (data.leftOutBecause === undefined) onStart(data.name);
    const reason = data.leftOutBecause ?? (await download(destination, data, archive));
    if (reason !== undefined) {
      warnings.push(`the export lacks the data of ${data.name}: ${reason}`);
      continue;
    }
    saved.push({ ...data, archive });
    if (data.kind !== "volume") continue;
    const { outsidePaths } = await destination.client("GET /v1/volumes/{ref}", { ref: data.name });
    if (outsidePaths !== undefined)
      warnings.push(`${data.name}: ${describeOutsidePaths(outsidePaths)}, so its archive lacks them`);
  }
  return { saved, warnings };
}

/** Returns the reason if the coordinator cannot read such data. */
async function download(
  destination: Destination,
  { name, node }: ExportedData,
  archive: string,
): Promise<string | undefined> {
  const { client, stack, folder } = destination;
  const earlier = await lastFailure(destination);
  try {
    await folder.addArchive(archive, client.exportStackData(stack, { data: name, node }));
    return undefined;
  } catch (cause) {
    const failure = await lastFailure(destination).catch(() => undefined);
    if (failure !== undefined && failure.seq !== earlier?.seq)
      throw new DavitError("conflict", failure.message, {
        hint: `nothing was kept. If services write to it, run \`davit stop -p ${stack}\`, export again, and then run \`davit start -p ${stack}\``,
        cause,
      });
    if (cause instanceof DavitError && cause.code === "not_supported") return cause.message;
    throw cause;
  }
}

async function lastFailure({ client, stack }: Destination): Promise<EventView | undefined> {
  const events = await Array.fromAsync(client.events({ past: true, type: "stack.export_failed" }));
  return events.findLast(({ subject }) => subject.id === stack);
}
