// Writes the texts that go with an export: the script that prepares it for Docker Compose, and its README. Pure.

import { posix } from "node:path";
import type { ExportedService } from "#contract/services/stack-export.ts";
import { quoteWord } from "#core/base/shell-word.ts";
import { shortReference } from "#core/model/services/image.ts";
import type { SavedData, SavedImage } from "./archives.ts";
import type { CombinedFile } from "./combine-files.ts";
import { contains, EXPORT_FOLDER, isOutside, placeOf } from "./layout.ts";
import loadFunctions from "./load.sh" with { type: "text" };

export type WrittenExport = {
  readonly stack: string;
  readonly projectFolder: string;
  readonly file: CombinedFile;
  readonly services: readonly ExportedService[];
  /** The paths of the mounted files, as the Compose file has them. */
  readonly paths: readonly string[];
  /** Undefined without --data. */
  readonly data: readonly SavedData[] | undefined;
  readonly images: readonly SavedImage[];
};

export function renderScript(written: WrittenExport): string {
  const { stack, projectFolder, file, services, paths, data = [], images } = written;
  const loaded = data.filter((one) => isLoadable(one, data));
  const inFolders = loaded.filter((one) => folderOf(one) !== undefined);
  const inVolumes = loaded.filter((one) => folderOf(one) === undefined);
  const lines = [
    `cd "$export_folder"/${quoteWord(posix.join("..", projectFolder))}`,
    ...(loaded.length === 0 ? [] : ["begin_data"]),
    ...paths.filter((path) => !isOutside(path)).map((path) => `open_files ${pathWord(path)}`),
    ...services.flatMap(({ key, image, storedImageName = "" }) => {
      const name = file.servicesWithoutImage.includes(key) ? `${stack}-${key}`.toLowerCase() : storedImageName;
      const saved = images.find(({ reference }) => reference === image);
      return saved === undefined ? [] : call("load_image", archiveOf(saved), image, name);
    }),
    ...inFolders
      .toSorted((a, b) => (folderOf(a)?.length ?? 0) - (folderOf(b)?.length ?? 0))
      .map((one) => folderLine(one, written)),
    ...inVolumes.flatMap(({ name, isExternal }) => (isExternal ? call("create_external_volume", name) : [])),
    ...(inVolumes.length === 0 ? [] : ["docker compose create"]),
    ...inVolumes.map((one) =>
      call("load_volume", archiveOf(one), mountOf(one)?.service ?? "", mountOf(one)?.target ?? ""),
    ),
  ];
  return `${loadFunctions}\n${lines.join("\n")}\n`;
}

function call(...words: readonly string[]): string {
  return words.map(quoteWord).join(" ");
}

function pathWord(path: string): string {
  if (/^~(\/|$)/.test(path)) return `"$HOME"${quoteWord(`/${path.slice(2)}`)}`;
  return quoteWord(/^[./]/.test(path) ? path : `./${path}`);
}

function archiveOf({ archive }: { readonly archive: string }): string {
  return posix.relative(EXPORT_FOLDER, archive);
}

function folderOf({ kind, name, folder }: SavedData): string | undefined {
  return kind === "host_folder" ? name : folder;
}

function mountOf({ mounts }: SavedData): SavedData["mounts"][number] | undefined {
  return mounts.find(({ target }) => target !== undefined);
}

/** Docker Compose has one place for what each replica or each node had by itself. */
function isLoadable(data: SavedData, all: readonly SavedData[]): boolean {
  if (all.some((other) => other !== data && other.name === data.name)) return false;
  return data.kind === "host_folder" || mountOf(data) !== undefined;
}

function folderLine(data: SavedData, { projectFolder, paths, file, data: all = [] }: WrittenExport): string {
  const path = folderOf(data) ?? "";
  if (data.isFile === true) return `${call("load_file", archiveOf(data))} ${pathWord(path)}`;
  const place = placeOf(projectFolder, path);
  const others = [...paths, ...all.flatMap((one) => folderOf(one) ?? []), "compose.yaml"].map((one) =>
    placeOf(projectFolder, one),
  );
  const inside = [...others, ...(isOutside(path) ? [] : [EXPORT_FOLDER])].filter(
    (one) => one !== place && contains(place, one),
  );
  // The user supplies these anew, perhaps with other values.
  const supplied = inside.length === 0 ? [] : file.privateFiles.map((one) => placeOf(projectFolder, one));
  const kept = [...inside, ...supplied.filter((one) => contains(place, one))];
  const options = [...new Set(kept)].map((one) => quoteWord(`--exclude=./${posix.relative(place, one)}`));
  return [call("load_folder", archiveOf(data)), pathWord(path), ...options].join(" ");
}

export function dataWarnings(data: readonly SavedData[]): readonly string[] {
  return data
    .filter((one) => !isLoadable(one, data))
    .map(
      ({ name, node, archive }) => `load.sh leaves out ${archive}: ${name} on ${node} is one of several for its path`,
    );
}

export function renderReadme(written: WrittenExport, warnings: readonly string[]): string {
  const { stack, projectFolder, file, services, data } = written;
  const inProject = projectFolder === "." ? [] : [`cd ${projectFolder}`];
  const volumes = data?.filter(({ kind }) => kind === "volume") ?? [];
  const fromProject = (place: string): string => quoteWord(posix.relative(projectFolder, place));
  const sections = [
    `# ${stack}`,
    `${posix.join(projectFolder, "compose.yaml")} is the Compose file that this stack was deployed from. The export has no sources for \`build\`.`,
    data === undefined
      ? "It has no data and no built images."
      : "All its data shows one moment, as after a power failure. It may contain passwords.",
    ...section(
      "What you must supply",
      file.needs.map((need) => `- ${need}`),
    ),
    ...section(
      "Warnings",
      warnings.map((warning) => `- ${warning}`),
    ),
    ...section(
      "The images that ran",
      services.map(({ key, image }) => `- ${key}: ${shortReference(image)}`),
    ),
    "## Run it with Docker Compose",
    "Docker Compose ignores the settings under `x-davit`, such as routes, certificates and backups.",
    code([...inProject, `sudo sh ${fromProject(`${EXPORT_FOLDER}/load.sh`)}`, "docker compose up --detach"]),
    "## Run it with davit",
    code([...inProject, "davit deploy"]),
    ...(volumes.length === 0 ? [] : ["Only in another cluster, load the volumes:"]),
    code(volumes.map(({ name, archive }) => `davit volume import ${quoteWord(name)} < ${fromProject(archive)}`)),
    ...section(
      "Data that davit cannot load",
      (data ?? []).flatMap(({ kind, name, archive }) => {
        if (kind === "volume") return [];
        return kind === "host_folder"
          ? `- Before the first deployment, unpack ${archive} as root into ${name} on one node, with \`tar -xp --numeric-owner\`.`
          : `- ${archive} has the data of ${name}. Mount a named volume there, and import the archive into it.`;
      }),
    ),
  ];
  return `${sections.filter((text) => text !== "").join("\n\n")}\n`;
}

function section(title: string, lines: readonly string[]): readonly string[] {
  return lines.length === 0 ? [] : [`## ${title}`, lines.join("\n")];
}

function code(lines: readonly string[]): string {
  return lines.map((line) => `    ${line}`).join("\n");
}
