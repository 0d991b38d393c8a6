// Rewrites the relative paths of an included or extended file that is in another directory. Afterwards all paths in the
// merged file are relative to the project directory. Pure: it does not access the disk.

import { posix } from "node:path";
import {
  type ComposeNode,
  escapeDollars,
  get,
  type MapNode,
  type ScalarNode,
  textNode,
  withEntry,
  nonNull,
} from "./node.ts";

/** Checks whether a path is relative to its Compose file: not absolute, not remote, and not starting with `~`. */
export function isRelative(path: string): boolean {
  return path !== "" && !path.startsWith("/") && !path.startsWith("~") && !isRemote(path);
}

/** Checks whether a path refers to a git repository, an HTTP server or a registry. */
export function isRemote(path: string): boolean {
  return (
    /^[a-z][a-z0-9+.-]*:\/\//i.test(path) || /^[\w.-]+@[\w.-]+:/.test(path) || /^(git|github\.com|oci):/.test(path)
  );
}

/** Resolves a path against `directory`, and expands ~ to `home`. */
export function absolutePath(path: string, directory: string, home: string | undefined): string {
  if (home !== undefined && (path === "~" || path.startsWith("~/"))) return posix.join(home, path.slice(1));
  return posix.resolve(directory, path);
}

/** Converts a path relative to `fromDir` into one relative to `toDir`. The result always starts with a dot. */
export function rebasePath(path: string, fromDir: string, toDir: string): string {
  const relative = posix.relative(toDir, posix.resolve(fromDir, path));
  return relative.startsWith("..") ? relative : `./${relative}`;
}

/**
 * Rewrites the paths in a whole Compose file. They are relative to `fromDir`, and become relative to `toDir`.
 */
export function rebaseFile(root: MapNode, fromDir: string, toDir: string): MapNode {
  if (fromDir === toDir) return root;
  const rebase = createRebaser(fromDir, toDir);
  const rebaseServiceEntry = (node: ComposeNode): ComposeNode => rebaseService(node, fromDir, toDir);
  const rebaseFileKey = (node: ComposeNode): ComposeNode => updateKey(node, "file", rebase);
  const rebaseVolume = (node: ComposeNode): ComposeNode =>
    updateKey(node, "driver_opts", (options) =>
      bindsFolder(options) ? updateKey(options, "device", rebase) : options,
    );
  return mapSection(
    mapSection(
      mapSection(mapSection(root, "services", rebaseServiceEntry), "configs", rebaseFileKey),
      "secrets",
      rebaseFileKey,
    ),
    "volumes",
    rebaseVolume,
  );
}

/** Checks whether `driver_opts` bind-mount a folder: { type: none, o: bind, device: ./data }. */
export function bindsFolder(options: ComposeNode | undefined): options is MapNode {
  const mountOptions = options?.kind === "map" ? get(options, "o") : undefined;
  return mountOptions?.kind === "scalar" && mountOptions.text.split(",").includes("bind");
}

/** Rewrites the paths in one service. They are relative to `fromDir`, and become relative to `toDir`. */
export function rebaseService(node: ComposeNode, fromDir: string, toDir: string): ComposeNode {
  if (fromDir === toDir || node.kind !== "map") return node;
  const rebase = createRebaser(fromDir, toDir);
  let map: MapNode = node;
  const update = (key: string, change: (value: ComposeNode) => ComposeNode): void => {
    const value = nonNull(get(map, key));
    if (value !== undefined) map = withEntry(map, key, change(value));
  };
  update("env_file", (value) =>
    mapItems(value, (item) => (item.kind === "map" ? updateKey(item, "path", rebase) : rebase(item))),
  );
  update("label_file", (value) => mapItems(value, rebase));
  update("volumes", (value) => mapItems(value, (item) => rebaseMount(item, rebase)));
  update("x-davit", (extension) =>
    updateKey(extension, "function", (value) => (value.kind === "map" ? rebaseFunction(value, rebase) : rebase(value))),
  );
  update("build", (value) => (value.kind === "map" ? updateKey(value, "context", rebase) : rebase(value)));
  return map;
}

function rebaseFunction(map: MapNode, rebase: (node: ComposeNode) => ComposeNode): ComposeNode {
  const withFiles = updateKey(map, "files", (files) => (files.kind === "list" ? mapItems(files, rebase) : files));
  return updateKey(updateKey(withFiles, "file", rebase), "assets", (assets) =>
    assets.kind === "map" ? updateKey(assets, "folder", rebase) : rebase(assets),
  );
}

function rebaseMount(item: ComposeNode, rebase: (node: ComposeNode) => ComposeNode): ComposeNode {
  if (item.kind === "map") {
    const type = get(item, "type");
    return type?.kind === "scalar" && type.text === "bind" ? updateKey(item, "source", rebase) : item;
  }
  if (item.kind !== "scalar" || !item.text.startsWith(".")) return item;
  const splitIndex = item.text.indexOf(":");
  if (splitIndex === -1) return item;
  const rebasedSource = rebase(textNode(item.text.slice(0, splitIndex), item.at));
  const text = `${rebasedSource.kind === "scalar" ? rebasedSource.text : ""}${item.text.slice(splitIndex)}`;
  return withPath(item, text);
}

/** The variables stay in the template, unless one of them has given the dots that the path starts with. */
function withPath(node: ScalarNode, text: string): ScalarNode {
  const { origin } = node;
  if (origin === undefined) return { ...node, value: text, text };
  const source = origin.template ?? origin.sourceText;
  const [dots = ""] = /^(\.\.?\/)*/.exec(node.text) ?? [];
  const rest = node.text.slice(dots.length);
  const template =
    source.startsWith(dots) && text.endsWith(rest)
      ? escapeDollars(text.slice(0, text.length - rest.length)) + source.slice(dots.length)
      : escapeDollars(text);
  return { ...node, value: text, text, origin: { ...origin, template } };
}

function createRebaser(fromDir: string, toDir: string): (node: ComposeNode) => ComposeNode {
  return (node) => {
    if (node.kind !== "scalar" || node.value === null || !isRelative(node.text)) return node;
    return withPath(node, rebasePath(node.text, fromDir, toDir));
  };
}

function mapSection(root: MapNode, key: string, change: (node: ComposeNode) => ComposeNode): MapNode {
  const map = get(root, key);
  if (map?.kind !== "map") return root;
  const entries = new Map([...map.entries].map(([name, entry]) => [name, { ...entry, node: change(entry.node) }]));
  return withEntry(root, key, { ...map, entries });
}

function mapItems(node: ComposeNode, change: (item: ComposeNode) => ComposeNode): ComposeNode {
  return node.kind === "list" ? { ...node, items: node.items.map(change) } : change(node);
}

function updateKey(node: ComposeNode, key: string, change: (value: ComposeNode) => ComposeNode): ComposeNode {
  const value = node.kind === "map" ? nonNull(get(node, key)) : undefined;
  return node.kind !== "map" || value === undefined ? node : withEntry(node, key, change(value));
}

const LOCAL_VARIABLE = /^\$(?:PWD|HOME)\b|^\$\{(?:PWD|HOME)\}/;

/**
 * Checks whether the value started with ${PWD} or ${HOME} before interpolation. Such a value is a path on the user's
 * machine.
 */
export function startsWithPwdOrHome(node: ComposeNode | undefined): boolean {
  return node?.kind === "scalar" && node.origin !== undefined && LOCAL_VARIABLE.test(node.origin.sourceText);
}
