// Builds one tree from the Compose files given with `-f`. Each file is parsed and interpolated, its `extends` keys are
// resolved, and the result is merged onto the previous files. Included files are then added, each with its own
// directory and variables. Pure except for reading files.

import { posix } from "node:path";
import { type ReadFile, textOfFile } from "./tree/disk.ts";
import { parseEnvFile } from "./tree/env-file.ts";
import { extendServices, type ExtendScope } from "./tree/extends.ts";
import { type Diagnostics, interpolate, type Variables } from "./tree/interpolate.ts";
import { stripMergeTags, mergeNodes } from "./tree/merge.ts";
import {
  type ComposeNode,
  get,
  type MapNode,
  canonicalForm,
  type SourceLocation,
  withEntry,
  withoutEntry,
  nonNull,
} from "./tree/node.ts";
import { MAX_NODES, MAX_TEXT_CHARS, parseFile } from "./tree/parse.ts";
import { absolutePath, isRemote, rebaseFile } from "./tree/paths.ts";
import type { KeyRow } from "./values/key-row.ts";
import type { KnownKeys } from "./values/key-support.ts";

/** The maximum number of files per stack. */
const MAX_FILES = 500;
/**
 * The maximum number of values in all files together. A value that YAML aliases refer to is counted again for each
 * alias.
 */
const MAX_STACK_NODES = 2 * MAX_NODES;
const MAX_INCLUDE_DEPTH = 20;

export type SourceFile = {
  /** The file name that error messages and warnings show. */
  readonly name: string;
  /** The absolute path. Absent for standard input. */
  readonly path?: string;
  readonly text: string;
};

/** The base directory and the variables that apply to a group of files. */
export type Project = {
  readonly directory: string;
  readonly variables: Variables;
};

/** The paths of the files that include a file, directly or indirectly. Files that are merged form one level. */
type IncludeStack = readonly (readonly string[])[];

export class ComposeTreeAssembler {
  readonly #keys: KnownKeys<KeyRow>;
  readonly #read: ReadFile;
  readonly #displayNameOf: (path: string) => string;
  readonly #diagnostics: Diagnostics;
  readonly #extendedTrees = new Map<Project, Map<string, MapNode | undefined>>();
  readonly #parseCache = new Map<SourceFile, MapNode | undefined>();
  #nodeCount = 0;

  constructor(
    keys: KnownKeys<KeyRow>,
    read: ReadFile,
    displayNameOf: (path: string) => string,
    diagnostics: Diagnostics,
  ) {
    this.#keys = keys;
    this.#read = read;
    this.#displayNameOf = displayNameOf;
    this.#diagnostics = diagnostics;
  }

  /**
   * Merges the files into one tree and resolves `extends` and `include`. Returns undefined if no file could be read.
   */
  assemble(files: readonly SourceFile[], project: Project, includeStack: IncludeStack = []): MapNode | undefined {
    let merged: MapNode | undefined;
    for (const file of files) {
      const root = this.#interpolatedTree(file, project);
      if (root === undefined) continue;
      const services = extendServices(
        this.#createScope(file.path ?? file.name, root, merged, project.directory, project),
      );
      const extended = services === undefined ? root : withEntry(root, "services", services);
      const next = merged === undefined ? stripMergeTags(extended) : mergeNodes(this.#keys, merged, extended);
      merged = next.kind === "map" ? next : merged;
    }
    if (merged === undefined) return undefined;
    const included = this.#resolveIncludes(merged, project, [...includeStack, files.flatMap(({ path }) => path ?? [])]);
    if (includeStack.length === 0) this.#checkSize(included);
    return included;
  }

  /** Parses a file without interpolating it. The result is cached, so its problems are reported once. */
  parseCached(file: SourceFile): MapNode | undefined {
    if (this.#parseCache.has(file)) return this.#parseCache.get(file);
    const root = this.#parse(file);
    this.#parseCache.set(file, root);
    return root;
  }

  #parse(file: SourceFile): MapNode | undefined {
    const { root, problems, nodeCount: nodes, unicodeSpaces: spaces } = parseFile(file.name, file.text);
    if (spaces.size > 0) this.#diagnostics.causes.unicodeSpaces.set(file.name, spaces);
    this.#diagnostics.problems.push(...problems);
    this.#nodeCount += nodes;
    if (this.#nodeCount > MAX_STACK_NODES || this.#parseCache.size > MAX_FILES) {
      const start: SourceLocation = { file: file.name, line: 1, column: 1 };
      return this.#report(
        start,
        "",
        `the stack has more than ${MAX_FILES} files, or ${MAX_STACK_NODES} values in them`,
      );
    }
    if (nonNull(root) === undefined || root?.kind === "map") return root?.kind === "map" ? root : undefined;
    return this.#report(
      root?.at ?? { file: file.name, line: 1, column: 1 },
      "",
      "a Compose file must be a mapping with services:",
    );
  }

  #interpolatedTree(file: SourceFile, project: Project): MapNode | undefined {
    const root = this.parseCached(file);
    const interpolated = root === undefined ? undefined : interpolate(root, project.variables, this.#diagnostics);
    return interpolated?.kind === "map" ? interpolated : undefined;
  }

  #createScope(
    id: string,
    root: MapNode,
    earlierRoot: MapNode | undefined,
    directory: string,
    project: Project,
  ): ExtendScope {
    const services = get(root, "services");
    const earlierServices = get(earlierRoot, "services");
    return {
      mergeRules: this.#keys,
      id,
      services: services?.kind === "map" ? services : undefined,
      earlierServices: earlierServices?.kind === "map" ? earlierServices : undefined,
      directory,
      home: project.variables.values["HOME"],
      report: (problem) => this.#diagnostics.problems.push(problem),
      open: (path, at, keyPath) => {
        const extendedRoot = this.#loadExtendedFile(path, at, keyPath, project);
        return extendedRoot === undefined
          ? undefined
          : this.#createScope(path, extendedRoot, undefined, posix.dirname(path), project);
      },
      resolved: new Map(),
    };
  }

  /** Loads a file that `extends` refers to. It is read once, even if several services use it. */
  #loadExtendedFile(path: string, at: SourceLocation, keyPath: string, project: Project): MapNode | undefined {
    const trees = this.#extendedTrees.get(project) ?? new Map<string, MapNode | undefined>();
    this.#extendedTrees.set(project, trees);
    if (trees.has(path)) return trees.get(path);
    const file = this.#readSourceFile(path, at, keyPath);
    const tree = file === undefined ? undefined : this.#interpolatedTree(file, project);
    trees.set(path, tree);
    return tree;
  }

  #readSourceFile(path: string, at: SourceLocation, keyPath: string): SourceFile | undefined {
    const content = textOfFile(this.#read(path));
    const name = this.#displayNameOf(path);
    if ("error" in content) return this.#report(at, keyPath, `${name} ${content.error}`);
    return { name, path, text: content.text };
  }

  #resolveIncludes(root: MapNode, project: Project, includeStack: IncludeStack): MapNode {
    const node = nonNull(get(root, "include"));
    let merged = withoutEntry(root, "include");
    if (node === undefined) return merged;
    if (node.kind !== "list") {
      this.#report(node.at, "include", "must be a list of files");
      return merged;
    }
    for (const [index, item] of node.items.entries()) {
      const included = this.#loadInclude(item, `include[${index}]`, project, includeStack);
      if (included !== undefined) merged = this.#mergeIncluded(merged, included, item);
    }
    return merged;
  }

  #loadInclude(item: ComposeNode, keyPath: string, project: Project, includeStack: IncludeStack): MapNode | undefined {
    const { home, names, directory: explicitDirectory, envFiles } = this.#readInclude(item, keyPath, project);
    const paths = names.map((name) => absolutePath(name, project.directory, home));
    const remote = names.find(isRemote);
    if (remote !== undefined)
      return this.#report(item.at, keyPath, `'${remote}' is remote: download it and use the path of the local file`);
    const circularPath = paths.find((path) => includeStack.some((level) => level.includes(path)));
    if (circularPath !== undefined)
      return this.#report(
        item.at,
        keyPath,
        `${this.#displayNameOf(circularPath)} includes itself, directly or through others`,
      );
    if (includeStack.length > MAX_INCLUDE_DEPTH)
      return this.#report(item.at, keyPath, `includes are nested more than ${MAX_INCLUDE_DEPTH} levels deep`);
    const [first] = paths;
    if (first === undefined) return this.#report(item.at, keyPath, "needs 'path', the file to include");
    const files = paths.flatMap((path) => this.#readSourceFile(path, item.at, keyPath) ?? []);
    const directory =
      explicitDirectory === undefined ? posix.dirname(first) : absolutePath(explicitDirectory, project.directory, home);
    const variables = this.#includeVariables(item, keyPath, project, directory, envFiles);
    const root = this.assemble(files, { directory, variables }, includeStack);
    return root === undefined ? undefined : rebaseFile(root, directory, project.directory);
  }

  #readInclude(item: ComposeNode, keyPath: string, project: Project) {
    const scalarsOf = (node: ComposeNode | undefined): readonly string[] => {
      const items = node?.kind === "list" ? node.items : [nonNull(node)];
      return items.flatMap((text) => (text?.kind === "scalar" ? [text.text] : []));
    };
    const map = item.kind === "map" ? item : undefined;
    for (const [key, { keyAt }] of map?.entries ?? [])
      if (!this.#keys.childrenOf("include").has(key) && !key.startsWith("x-"))
        this.#report(keyAt, `${keyPath}.${key}`, "unknown key; known: path, project_directory, env_file");
    const envFiles = nonNull(get(map, "env_file"));
    return {
      home: project.variables.values["HOME"],
      names: scalarsOf(map === undefined ? item : get(map, "path")),
      directory: scalarsOf(get(map, "project_directory"))[0],
      envFiles: envFiles === undefined ? undefined : scalarsOf(envFiles),
    };
  }

  /** Returns the variables for included files. The including project's variables override the env files. */
  #includeVariables(
    item: ComposeNode,
    keyPath: string,
    project: Project,
    directory: string,
    explicitEnvFiles: readonly string[] | undefined,
  ): Variables {
    const values: Record<string, string> = {};
    const origins: Record<string, string> = {};
    const paths = explicitEnvFiles?.map((name) =>
      absolutePath(name, project.directory, project.variables.values["HOME"]),
    ) ?? [posix.join(directory, ".env")];
    for (const path of paths) {
      const content = this.#read(path);
      if (content.kind === "missing" && explicitEnvFiles === undefined) continue;
      const decoded = textOfFile(content);
      const name = this.#displayNameOf(path);
      if ("error" in decoded) {
        this.#report(item.at, `${keyPath}.env_file`, `${name} ${decoded.error}`);
        continue;
      }
      const parsed = parseEnvFile(decoded.text, project.variables.values, values);
      for (const { line, message } of parsed.problems) this.#report({ file: name, line, column: 1 }, "", message);
      for (const { line, message } of parsed.warnings)
        this.#diagnostics.warnings.push({ at: { file: name, line, column: 1 }, path: "", message });
      for (const [variable, value] of Object.entries(parsed.values)) {
        values[variable] = value;
        origins[variable] = name;
      }
    }
    return {
      values: { ...values, ...project.variables.values },
      origins: { ...origins, ...project.variables.origins },
    };
  }

  /**
   * Adds the definitions of an included file to the including file. If both files define the same name, the definitions
   * must be equal.
   */
  #mergeIncluded(root: MapNode, included: MapNode, item: ComposeNode): MapNode {
    let merged = root;
    for (const section of ["services", "networks", "volumes", "configs", "secrets"]) {
      const includedSection = get(included, section);
      if (includedSection?.kind !== "map") continue;
      const currentSection = get(merged, section);
      const entries = new Map(currentSection?.kind === "map" ? currentSection.entries : []);
      for (const [name, entry] of includedSection.entries) {
        const existing = entries.get(name);
        if (existing === undefined) entries.set(name, entry);
        else if (canonicalForm(existing.node) !== canonicalForm(entry.node))
          this.#report(
            existing.keyAt,
            `${section}.${name}`,
            `is also in ${entry.keyAt.file}, which is included at line ${item.at.line}: rename one, or merge the files with several -f flags`,
          );
      }
      merged = withEntry(merged, section, { kind: "map", at: currentSection?.at ?? includedSection.at, entries });
    }
    return merged;
  }

  /**
   * Limits the size of the merged tree. If several services extend one large service, they share its values in memory.
   * The shared values still count once per service, because each service is read separately.
   */
  #checkSize(root: MapNode): void {
    let remaining = MAX_STACK_NODES;
    let textChars = 0;
    const count = (node: ComposeNode): void => {
      remaining -= 1;
      if (remaining < 0) return;
      if (node.kind === "list") node.items.forEach(count);
      if (node.kind === "scalar") textChars += node.text.length;
      if (node.kind !== "map") return;
      for (const [key, entry] of node.entries) {
        textChars += key.length;
        count(entry.node);
      }
    };
    count(root);
    if (remaining < 0)
      this.#report(root.at, "", `the stack grows to more than ${MAX_STACK_NODES} values after its files are merged`);
    else if (textChars > MAX_TEXT_CHARS)
      this.#report(
        root.at,
        "",
        `the stack grows to more than ${MAX_TEXT_CHARS / 1_048_576} MiB after its files are merged`,
      );
  }

  #report(at: SourceLocation, path: string, message: string): undefined {
    this.#diagnostics.problems.push({ at, path, message });
  }
}
