// Decides how a project starts: by the user's command, by its `start` script, or by the table of frameworks. It only
// reads files.

import { existsSync, statSync } from "node:fs";
import { basename, join, relative, resolve } from "node:path";
import { START_AUTO } from "#core/model/functions/function-files.ts";
import { folderContains } from "./files-rules.ts";
import { BUILD_FOLDERS, type Framework, FRAMEWORKS, isSite, topFolderOf } from "./frameworks.ts";
import { findPackage, type InstalledPackage, readManifest } from "./packages.ts";
import { hasFinishedPage, isFolder, looksLikeServer, mayExportHandler, SOURCE_FILE_PATTERN } from "./project.ts";
import { type Command, parseCommand } from "./start-command.ts";

/** `entry` is relative to the project. `owner` is the package that has this file. */
type Program = { readonly entry: string; readonly owner?: InstalledPackage };
export type Server = Program & {
  readonly kind: "server";
  readonly command: Command;
  readonly framework: Framework | undefined;
  /** The folder that davit serves before it calls the program. */
  readonly assets?: string | undefined;
};
export type Start =
  | Server
  | { readonly kind: "site"; readonly framework: Framework }
  /** The folder is no built project. `missingBuild` says so if it should be one. */
  | { readonly kind: "none"; readonly missingBuild?: string };

const NO_COMMAND: Command = { words: [], variables: {}, ignored: [] };

/** `guess` is the absolute path of a file that looks like the entry. Throws if the chosen command cannot run. */
export function findStart(root: string, start: string, guess: string | undefined): Start {
  const { scripts = {}, dependencies, devDependencies } = readManifest(root);
  const names = { ...dependencies, ...devDependencies };
  const known = FRAMEWORKS.filter(({ packages }) => packages.some((name) => name in names));
  // A build that is only a handler starts like any other file, and only if the project has no server of its own for it.
  const { handlers = [], built = [] } = Object.groupBy(findBuilds(root, known), ({ assets }) =>
    assets === undefined ? "built" : "handlers",
  );
  const server = (program: Program, command: Command): Server => {
    const framework =
      built.find(({ file }) => file === program.entry) ?? built.find((row) => row.only === undefined && !isSite(row));
    const assets = handlers.find((row) => row.file === program.entry && isFolder(join(root, row.assets ?? "")))?.assets;
    return { kind: "server", ...program, command, framework, assets };
  };
  if (start !== START_AUTO) {
    const command = parseCommand(start, scripts);
    return server(requireProgram(root, command), command);
  }
  const script = parseCommand(typeof scripts["start"] === "string" ? scripts["start"] : "", scripts);
  const [word = ""] = script.words;
  const program = findProgram(root, word);
  if (program !== undefined && program.owner === undefined) return server(program, script);
  // A package's program comes after the table, because it is often a server for development.
  const [framework] = built;
  if (framework !== undefined && !isSite(framework)) {
    const { words } = parseCommand(framework.start ?? framework.file, {});
    return server(requireProgram(root, { ...script, words }), { ...script, words });
  }
  const hasBuild = "build" in scripts;
  const namesFile = SOURCE_FILE_PATTERN.test(word) || BUILD_FOLDERS.includes(topFolderOf(join(word)));
  if (hasBuild && namesFile) return missingBuild({ packages: [], file: join(word) });
  const guessed = guess && server({ entry: relative(root, guess) }, NO_COMMAND);
  // A server among the sources of a built handler is a part of that build.
  if (guessed && looksLikeServer(guess) && (handlers.length === 0 || topFolderOf(guessed.entry) !== "src"))
    return guessed;
  const source = findNamedSource(root, script);
  if (source !== undefined)
    return program === undefined
      ? server(source, { ...script, words: [source.entry], ignored: [...script.ignored, word] })
      : server(program, script);
  if (handlers[0] !== undefined) return server({ entry: handlers[0].file }, NO_COMMAND);
  if (framework !== undefined) return { kind: "site", framework };
  if (hasBuild && known[0] !== undefined) return missingBuild(known[0]);
  if (hasFinishedPage(root)) return { kind: "none" };
  const page = BUILD_FOLDERS.map((folder) => `${folder}/index.html`).find((file) => existsSync(join(root, file)));
  const isSinglePage = script.words.some((each) => ["-s", "--single"].includes(each));
  if (page !== undefined && !mayExportHandler(guess))
    return { kind: "site", framework: { packages: [], file: page, ...(isSinglePage && { isSinglePage }) } };
  if (program !== undefined) return server(program, script);
  return guessed || { kind: "none" };
}

/** A command that hands a source file to a program starts a server, unless that file only configures a tool. */
function findNamedSource(root: string, { words }: Command): Program | undefined {
  return words
    .filter((word, index) => SOURCE_FILE_PATTERN.test(word) && !["-c", "--config"].includes(words[index - 1] ?? ""))
    .flatMap((word) => findProgram(root, word) ?? [])
    .findLast(({ owner }) => owner === undefined);
}

/** Leaves out a static site that has remained from before the framework built a server. */
function findBuilds(root: string, known: readonly Framework[]): readonly Framework[] {
  const built = known.filter(({ file }) => existsSync(join(root, file)));
  const timeOf = ({ file }: Framework): number => statSync(join(root, file)).mtimeMs;
  return built.filter((row) => !isSite(row) || !built.some((other) => !isSite(other) && timeOf(other) > timeOf(row)));
}

function missingBuild({ file, needs }: Framework): Start {
  const advice = needs === undefined ? "" : `. The project needs ${needs}`;
  return {
    kind: "none",
    missingBuild: `the project is not built: ${topFolderOf(file)} has no server and no site. Run its build script, or add --build${advice}. If the build is elsewhere, name its server with --start FILE`,
  };
}

function requireProgram(root: string, { words: [word = ""] }: Command): Program {
  const program = findProgram(root, word);
  if (program !== undefined) return program;
  throw new Error(
    `cannot start '${word}': it is neither a file of the project nor a program of its installed dependencies. Install and build the project, or name its server with --start FILE`,
  );
}

/** Finds a file as `node WORD` would, or else the program of a production package. */
function findProgram(root: string, word: string): Program | undefined {
  if (word === "") return undefined;
  const { main = "index.js", dependencies = {} } = readManifest(root);
  const path = resolve(root, word);
  const file = [path, `${path}.js`, join(path, path === root ? main : "index.js")]
    .filter((each) => existsSync(each) && !isFolder(each) && folderContains(root, each))
    .map((each) => relative(root, each))
    .find((each) => !/^node_modules\/|\.sh$/.test(each));
  if (file !== undefined) return { entry: file };
  for (const owner of Object.keys(dependencies).flatMap((name) => findPackage(name, root) ?? [])) {
    const { bin = {} } = readManifest(owner.folder);
    const target = (typeof bin === "string" ? { [basename(owner.name)]: bin } : bin)[basename(word)];
    if (typeof target === "string") return { entry: join("node_modules", owner.name, target), owner };
  }
  return undefined;
}
