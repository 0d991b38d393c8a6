// Keeps a function from publishing the files that Git ignores, such as dumps, notes and passwords. Builds are ignored too,
// so an ignored file or folder stays if it is a build, or holds something that the function is known to need. Outside
// the folders that visitors can read, it stays anyway: it may be generated, and opened by a computed name.

import { realpathSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { formatPathList } from "#compose/resources/local-mounts.ts";
import type { CollectedFiles, FileRequest } from "#compose/x-davit/function-files.ts";
import type { LocalEntry } from "#core/model/volumes/stored-folder.ts";
import { folderContains } from "./files-rules.ts";
import { BUILD_FOLDERS, HIDDEN_BUILD_FOLDER } from "./frameworks.ts";
import { GitIgnore } from "./git-ignore.ts";
import { isInPackage } from "./packages-rules.ts";

/** These count as ignored, because rules such as `*.env` miss them. */
const ENV_FILE_COPY = /\.env(?:\.(?:bak|backup|old|orig|save)|~)$/i;
const PAGE = /\.(?:html?|ejs|hbs|njk|pug)$/;
const PAGE_REFERENCE = /\b(?:src|href)\s*=\s*["']?([^"'\s>?#]+)/g;

/** `part` is the outermost ignored path around the file. */
type IgnoredFile = { readonly entry: LocalEntry; readonly source: string; readonly part: string };

export function withoutIgnored(root: string, files: CollectedFiles, request: FileRequest): CollectedFiles {
  const ignored = findIgnored(root, files, request);
  if (ignored.length === 0) return files;
  const mayLeak = createLeakCheck(root, files);
  const { omitted = [], sent = [] } = Object.groupBy(ignored, (file) => (mayLeak(file) ? "omitted" : "sent"));
  const namesOf = (list: readonly IgnoredFile[]): string =>
    formatPathList([...new Set(list.map(({ part }) => relative(root, part)))]);
  const warnings = new Set(files.warnings);
  if (sent.length > 0)
    warnings.add(
      `files that Git ignores are sent: ${namesOf(sent)}. Move them out of the project, or name them with --files`,
    );
  if (omitted.length > 0)
    warnings.add(
      `files that Git ignores are not sent: ${namesOf(omitted)}. To send one, name it with --files (in a Compose file, files)`,
    );
  const omittedEntries = new Set(omitted.map(({ entry }) => entry));
  return { ...files, warnings: [...warnings], entries: files.entries.filter((entry) => !omittedEntries.has(entry)) };
}

function createLeakCheck(
  root: string,
  { assets, entries, served = [] }: CollectedFiles,
): (file: IgnoredFile) => boolean {
  // A hand-written file server has no call that davit knows, but its folder has a start page.
  const sites = entries.flatMap((entry) =>
    entry.kind === "file" && entry.source !== undefined && basename(entry.path) === "index.html"
      ? dirname(entry.source)
      : [],
  );
  const folders = [join(root, "public"), ...served, ...sites];
  return ({ entry, source }) =>
    ENV_FILE_COPY.test(source) ||
    (assets !== undefined && folderContains(assets, entry.path)) ||
    folders.some((folder) => folderContains(folder, source));
}

function findIgnored(
  root: string,
  { entries, needed = [] }: CollectedFiles,
  { paths }: FileRequest,
): readonly IgnoredFile[] {
  const rules = new GitIgnore(root);
  const all = entries.flatMap((entry) => {
    if (entry.kind !== "file" || entry.source === undefined || isInPackage(`/${entry.path}`)) return [];
    const { source } = entry;
    const part = ENV_FILE_COPY.test(source) ? source : rules.ignoredPartOf(source);
    return part === undefined ? [] : { entry, source, part };
  });
  const groups = [...Map.groupBy(all, ({ part }) => part)].filter(
    ([part]) => !isBuild(relative(root, part)) && ![root, ...needed].some((path) => folderContains(part, path)),
  );
  if (groups.length === 0) return [];
  const listed = paths.map((path) => join(realpathSync(dirname(path)), basename(path)));
  const unused = new Set<LocalEntry>(groups.flatMap(([, group]) => group.map(({ entry }) => entry)));
  const references = referencesOfPages(entries.filter((entry) => !unused.has(entry)));
  const isLoadedByPage = ({ source, part }: IgnoredFile): boolean => references.has(relative(dirname(part), source));
  const tracked = rules.listTracked();
  return groups
    .flatMap(([, group]) => (group.some(isLoadedByPage) ? [] : group))
    .filter(({ source }) => !tracked.has(source) && !listed.some((path) => folderContains(path, source)));
}

function isBuild(path: string): boolean {
  return path.split("/").some((name) => BUILD_FOLDERS.includes(name) || HIDDEN_BUILD_FOLDER.test(name));
}

/** Returns all endings of the paths that the pages name, such as `css/a.css` and `a.css` for a generated style sheet. */
function referencesOfPages(entries: readonly LocalEntry[]): ReadonlySet<string> {
  const references = entries
    .values()
    .flatMap((entry) =>
      entry.kind === "file" && PAGE.test(entry.path)
        ? new TextDecoder().decode(entry.read()).matchAll(PAGE_REFERENCE)
        : [],
    )
    .filter(([, path = ""]) => !path.includes("//"))
    .flatMap(([, path = ""]) => path.split("/").map((_, index, names) => names.slice(index).join("/")));
  return new Set(references);
}
