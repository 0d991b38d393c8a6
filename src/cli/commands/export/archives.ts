// Downloads the data and the stored images of a stack into an export.

import { DATA_ENTRIES, MAX_EXPORT_ATTEMPTS } from "#contract/base/constants.ts";
import type { ExportedData, ExportedService, ExportFailure } from "#contract/services/stack-export.ts";
import { DavitError } from "#core/base/errors.ts";
import { describeOutsidePaths } from "#core/facts/volumes/outside-paths.ts";
import { shortReference } from "#core/model/services/image.ts";
import { type ByteStream, readAsText } from "#images/streams.ts";
import { tarEntries } from "#images/tar-entries.ts";
import { EXPORT_FOLDER } from "./layout.ts";
import type { Destination } from "./mounted-files.ts";

/** `archive` is a path in the export's directory. */
export type SavedData = ExportedData & { readonly archive: string };
type SavedStack = { readonly saved: readonly SavedData[]; readonly warnings: readonly string[] };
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
  report: (line: string) => void,
): Promise<readonly SavedImage[]> {
  const names = new Map(
    services.flatMap(({ image, storedImageName: name }) => (name === undefined ? [] : [[image, name]])),
  );
  const saved = [...names].map(([reference, name], index) => ({
    reference,
    archive: archivePlace("images", name, index),
  }));
  for (const { reference, archive } of saved) {
    report(`reading ${shortReference(reference)}`);
    await folder.addArchive(archive, client.exportStackImage(stack, reference));
  }
  return saved;
}

/** Throws unless all archives are complete and show one moment. Data that davit can never read gets a warning. */
export async function saveData(destination: Destination, report: (line: string) => void): Promise<SavedStack> {
  const all = await downloadUntilUnchanged(destination, report);
  const warnings = all.flatMap(({ name, leftOutBecause: reason }) =>
    reason === undefined ? [] : `the export lacks the data of ${name}: ${reason}`,
  );
  const saved = savedOf(all);
  for (const { name } of saved.filter(({ kind }) => kind === "volume")) {
    const { outsidePaths } = await destination.client("GET /v1/volumes/{ref}", { ref: name });
    if (outsidePaths !== undefined)
      warnings.push(`${name}: ${describeOutsidePaths(outsidePaths)}, so its archive lacks them`);
  }
  return { saved, warnings };
}

function savedOf(all: readonly ExportedData[]): readonly SavedData[] {
  return all
    .filter(({ leftOutBecause }) => leftOutBecause === undefined)
    .map((data, index) => ({ ...data, archive: archivePlace("data", data.name, index) }));
}

async function downloadUntilUnchanged(
  destination: Destination,
  report: (line: string) => void,
): Promise<readonly ExportedData[]> {
  for (let attempt = 1; ; attempt++) {
    const result = await download(destination, attempt, report);
    if (!("reason" in result)) return result;
    if (result.kind !== "changed" || attempt === MAX_EXPORT_ATTEMPTS) throw exportError(destination.stack, result);
    report(`starting again, because the data does not show one moment: ${result.reason}`);
  }
}

/** After a failure, no archive is left. */
async function download(
  { client, stack, folder }: Destination,
  attempt: number,
  report: (line: string) => void,
): Promise<readonly ExportedData[] | ExportFailure> {
  const entries = tarEntries(client.exportStackData(stack, attempt));
  let failure: ExportFailure | undefined;
  /** Yields the contents of the entries, up to the one whose name ends with `last`. */
  async function* readUpTo(last: string): ByteStream {
    while (failure === undefined) {
      const { done, value } = await entries.next();
      if (done === true) failure = { kind: "unreadable", reason: "the coordinator's answer has ended too early" };
      else if (value.name === DATA_ENTRIES.failure) failure = JSON.parse(await readAsText(value.content));
      else yield* value.content;
      if (done !== true && value.name.endsWith(last)) return;
    }
  }
  try {
    const list = await readAsText(readUpTo(DATA_ENTRIES.list));
    const all: readonly ExportedData[] = failure === undefined ? JSON.parse(list) : [];
    for (const { name, archive } of savedOf(all)) {
      report(`reading ${name}`);
      await folder.addArchive(archive, readUpTo(DATA_ENTRIES.end));
      if (failure !== undefined) break;
    }
    if (failure === undefined) return all;
    for (const { archive } of savedOf(all)) await folder.remove(archive);
    return failure;
  } finally {
    await entries.return(undefined);
  }
}

function exportError(stack: string, { kind, reason }: ExportFailure): DavitError {
  if (kind === "unreadable")
    return new DavitError("unavailable", `cannot export the data of ${stack}: ${reason}`, {
      hint: "nothing was kept. See `davit status`, remove the cause, and export again",
    });
  return new DavitError("conflict", `cannot export the data of ${stack} as it was at one moment: ${reason}`, {
    hint: `nothing was kept. Run \`davit stop -p ${stack}\`, export again, and then run \`davit start -p ${stack}\``,
  });
}
