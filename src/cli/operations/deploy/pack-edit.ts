// Packs the chosen files of a writable local folder, and puts them into the stack in place of those that the loader has
// packed. The loader knows neither Git nor what the nodes have.

import { hashBytes } from "#compose-disk/read-file.ts";
import { isSmallFolder, partsOfFolder, withContents } from "#compose/resources/configs.ts";
import { usedConfigIds } from "#core/facts/services/used-configs.ts";
import type { ConfigFile } from "#core/model/services/mounts.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { FOLDER_ROOT } from "#core/model/volumes/folder-contents.ts";
import { type LocalEntry, type PackedFolder, packFolder } from "#core/model/volumes/stored-folder.ts";
import type { ChosenEdits } from "#core/volumes/choose-edits.ts";
import { encodeNotes, NOTES_FILE } from "#core/volumes/edit-notes.ts";

/** The files for the volume of the folder `path`. With `isEdit`, its services get a new version. */
export type PackedEdit = {
  readonly path: string;
  /** Without it, the files are only uploaded. */
  readonly digest?: string;
  readonly isEdit: boolean;
  readonly configs: readonly ConfigFile[];
  readonly image?: PackedFolder;
};

export function packEntries(
  stack: string,
  path: string,
  entries: readonly LocalEntry[],
): Pick<PackedEdit, "path" | "configs" | "image"> {
  if (!isSmallFolder(entries))
    return { path, configs: [], image: packFolder({ stack, label: path }, entries, hashBytes) };
  const parts = partsOfFolder(entries.map(withContents));
  return {
    path,
    configs: parts.map((bytes) => ({ id: hashBytes(bytes), data: Buffer.from(bytes).toString("base64") })),
  };
}

export function chosenEntries(entries: readonly LocalEntry[], { sent, notes }: ChosenEdits): readonly LocalEntry[] {
  const bytes = encodeNotes(notes);
  return [
    ...entries.filter(({ path }) => path === FOLDER_ROOT || sent.has(path)),
    { kind: "file", path: NOTES_FILE, mode: 0o600, sizeBytes: bytes.length, read: () => bytes },
  ];
}

export function withPackedEdits(stack: StackSpec, edits: readonly PackedEdit[]): StackSpec {
  if (edits.length === 0) return stack;
  const volumes = stack.volumes.map((volume) => {
    const edit = edits.find(({ path }) => path === volume.folder?.path);
    if (edit === undefined || volume.folder === undefined) return volume;
    const [{ image: _loaded, ...folder }, { configs, image, digest, isEdit }] = [volume.folder, edit];
    const files = { parts: configs.map(({ id }) => id), ...(image && { image: image.reference }) };
    return {
      ...volume,
      folder: { ...folder, ...files, ...(digest !== undefined && { digest }), ...(isEdit && { isEdit }) },
    };
  });
  const used = usedConfigIds([
    ...stack.services.map(({ template }) => template),
    { container: { mounts: [] }, volumes: volumes.map(({ folder }) => ({ parts: folder?.parts ?? [] })) },
  ]);
  const all = [...(stack.configs ?? []), ...edits.flatMap(({ configs }) => configs)];
  const configs = [...new Map(all.map((config) => [config.id, config])).values()].filter(({ id }) => used.has(id));
  return { ...stack, volumes, configs };
}
