// Reads the `volumes` of a service (short and long syntax) and its `tmpfs` into mounts. A path that is not absolute
// refers to the user's machine, not to the node; local-mounts.ts handles such paths. Pure.

import { posix } from "node:path";
import { optionalField } from "#core/base/optional-field.ts";
import type { BindMount, Mount, TmpfsMount } from "#core/model/services/mounts.ts";
import type { AnonymousVolumes } from "../resources/anonymous-volumes.ts";
import type { LocalMounts, LocalSource } from "../resources/local-mounts.ts";
import type { DeclaredVolumes } from "../resources/volumes.ts";
import { type ComposeNode, get, type MapNode } from "../tree/node.ts";
import { startsWithPwdOrHome } from "../tree/paths.ts";
import type { ComposeReader } from "../values/reader.ts";
import { parseBytes } from "../values/values.ts";

const VOLUMES_KEY_PATH = "services.*.volumes";
const CONSISTENCIES: ReadonlySet<string> = new Set(["cached", "consistent", "delegated"]);
const PROPAGATIONS = ["private", "rprivate", "shared", "rshared", "slave", "rslave"] as const;

export type MountContext = {
  readonly reader: ComposeReader;
  readonly volumes: DeclaredVolumes;
  readonly localMounts: LocalMounts;
  readonly anonymousVolumes: AnonymousVolumes;
  /** The key of the service in the Compose file. */
  readonly service: string;
};

type ParsedMount = {
  readonly source: string;
  /** True if the source path uses `${PWD}` or `${HOME}` of the user's machine. It is then not a path on a node. */
  readonly usesLocalVariable: boolean;
  readonly target: string;
  readonly readOnly: boolean;
  readonly noCopy?: boolean;
  readonly subpath?: string;
  readonly createSource?: boolean;
  readonly propagation?: string;
};

/** Reads the `volumes` key of a service. */
export function readMounts(context: MountContext, node: ComposeNode | undefined, path: string): readonly Mount[] {
  return context.reader.list(node, path).flatMap((item, index) => {
    const keyPath = `${path}[${index}]`;
    return (
      (item.kind === "map" ? readLongSyntax(context, item, keyPath) : readShortSyntax(context, item, keyPath)) ?? []
    );
  });
}

/** Returns all mounts of local paths. Invalid mounts are reported later, by `readMounts`. */
export function localSources(root: MapNode, declared: DeclaredVolumes): readonly LocalSource[] {
  const services = get(root, "services");
  if (services?.kind !== "map") return [];
  const devices = [...declared.values()].flatMap(({ folder = [] }) => folder);
  const mounts = [...services.entries.values()].flatMap(({ node }) => {
    const at = (path: string): ComposeNode | undefined =>
      path
        .split(".")
        .reduce<ComposeNode | undefined>(
          (parent, key) => (parent?.kind === "map" ? get(parent, key) : undefined),
          node,
        );
    const matches = (path: string, pattern: RegExp): boolean => {
      const value = at(path);
      return value?.kind === "scalar" && pattern.test(value.text);
    };
    const needsSeveralNodes =
      ["scale", "deploy.replicas"].some((path) => matches(path, /^(?![01]$)/)) ||
      matches("deploy.mode", /^global/) ||
      matches("deploy.update_config.order", /^start-first$/) ||
      matches("x-davit.update.strategy", /^(?!rolling$)/) ||
      ["x-davit.scale.max", "x-davit.program"].some((path) => at(path) !== undefined);
    const hasPlacement = at("deploy.placement") !== undefined;
    const [user, capabilities] = [at("user"), at("cap_add")];
    const canOwn = (uid: number): boolean =>
      user?.kind === "scalar"
        ? user.text.split(":")[0] === String(uid)
        : capabilities?.kind === "list" &&
          capabilities.items.some((one) => one.kind === "scalar" && /chown$/i.test(one.text));
    const volumes = at("volumes");
    const sources = volumes?.kind === "list" ? volumes.items.flatMap(sourceOf) : [];
    const writtenSources = sources.flatMap(({ source, isWritable }) => (isWritable ? source : []));
    return sources.flatMap(({ isLocalPath, ...source }) =>
      isLocalPath ? { ...source, needsSeveralNodes, hasPlacement, writtenSources, canOwn } : [],
    );
  });
  return [...mounts, ...devices.map((source) => ({ source, isWritable: true }))];
}

function sourceOf(item: ComposeNode): readonly (LocalSource & { readonly isLocalPath: boolean })[] {
  if (item.kind === "map") {
    const [type, source, readOnly] = ["type", "source", "read_only"].map((key) => get(item, key));
    if (source?.kind !== "scalar") return [];
    const isLocalPath = type?.kind === "scalar" && type.text === "bind" && isLocal(source.text, source);
    const isReadOnly = readOnly?.kind === "scalar" && /^(true|yes|on|1)$/i.test(readOnly.text);
    return [{ source: isLocalPath ? bindSource(source.text) : source.text, isWritable: !isReadOnly, isLocalPath }];
  }
  const [source = "", target, mode = ""] = item.kind === "scalar" ? item.text.split(":") : [];
  const isLocalPath = isLocal(source, item) && /^[./~]/.test(source);
  return target === undefined ? [] : [{ source, isWritable: !mode.split(",").includes("ro"), isLocalPath }];
}

function isLocal(source: string, node: ComposeNode): boolean {
  return !source.startsWith("/") || startsWithPwdOrHome(node);
}

/** In the long syntax, the source of a bind mount is a relative path even without a leading "./". */
function bindSource(source: string): string {
  return /^[./~]/.test(source) ? source : `./${source}`;
}

function readShortSyntax(context: MountContext, node: ComposeNode, path: string): Mount | undefined {
  const { reader } = context;
  const text = reader.text(node, path) ?? "";
  const [source = "", target, mode = "", ...extraParts] = text.split(":");
  if (extraParts.length > 0)
    return reader.reportProblem(
      node.at,
      path,
      `'${text}' is not a mount: write name:/path or /host/path:/path, with :ro for read-only`,
    );
  const options = mode.split(",").filter((option) => option !== "");
  for (const option of options) {
    if (option === "z" || option === "Z")
      reader.reportWarning(node.at, path, `'${option}' has no effect: label the directory on the nodes`);
    else if (CONSISTENCIES.has(option))
      reader.reportWarning(node.at, path, `'${option}' has no effect: it is for Docker Desktop`);
    else if (!["ro", "rw", "nocopy", ...PROPAGATIONS].includes(option))
      reader.reportWarning(
        node.at,
        path,
        `'${option}' is not a mount option and is ignored, as in Docker Compose: use ro, rw, nocopy, rslave, rshared, … separated by commas`,
      );
  }
  if (target === undefined)
    return source.startsWith("/")
      ? unnamedVolume(context, node, path, source, false)
      : reader.reportProblem(node.at, path, `'${text}' is not a mount: write name:/path or /host/path:/path`);
  if (source === "")
    return reader.reportProblem(node.at, path, `'${text}' needs the name of a volume or a path before the colon`);
  const propagation = PROPAGATIONS.find((candidate) => options.includes(candidate));
  return mountOf(context, node, path, {
    source,
    usesLocalVariable: startsWithPwdOrHome(node),
    target,
    readOnly: options.includes("ro"),
    createSource: true,
    ...(options.includes("nocopy") ? { noCopy: true } : {}),
    ...optionalField("propagation", propagation),
  });
}

function unnamedVolume(
  { anonymousVolumes, service }: MountContext,
  { at }: ComposeNode,
  path: string,
  target: string,
  readOnly: boolean,
): Mount {
  return anonymousVolumes.toNamedMount(at, path, service, { target: normalizeTarget(target), readOnly });
}

function mountOf(context: MountContext, node: ComposeNode, path: string, mount: ParsedMount): Mount | undefined {
  const { reader, volumes, localMounts } = context;
  const { source, readOnly } = mount;
  const target = normalizeTarget(mount.target);
  if (!target.startsWith("/"))
    return reader.reportProblem(node.at, path, `'${target}' is not an absolute path inside the container`);
  if (source.startsWith("/") && !mount.usesLocalVariable) return bindOf({ ...mount, target });
  if (/^[./~]/.test(source)) {
    if (mount.propagation !== undefined)
      reader.reportWarning(
        node.at,
        path,
        `'${mount.propagation}' has no effect: '${source}' is not a path on the nodes`,
      );
    const mustExist = mount.createSource === false;
    return localMounts.read(node.at, path, { source, target, readOnly, mustExist });
  }
  const declaredVolume = volumes.get(source);
  if (declaredVolume === undefined)
    return reader.reportProblem(
      node.at,
      path,
      `volume '${source}' is not declared under volumes: at the top level${reader.didYouMean(source, volumes.keys())}`,
    );
  const { noCopy, subpath } = mount;
  const { spec: volume, folder } = declaredVolume;
  const options = {
    ...optionalField("noCopy", noCopy),
    ...optionalField("subpath", subpath),
    ...optionalField("perReplica", volume.perReplica),
  };
  if (folder === undefined) return { kind: "volume", volume: volume.name, target, readOnly, ...options };
  const localMount = localMounts.read(node.at, path, { source: folder, target, readOnly, mustExist: false, volume });
  return localMount?.kind === "volume" ? { ...localMount, ...options } : localMount;
}

/** Normalizes "/data/" to "/data", so that duplicate targets are detected. */
function normalizeTarget(target: string): string {
  return target.startsWith("/") ? posix.resolve(target) : target;
}

function bindOf({ source, target, readOnly, createSource, propagation }: ParsedMount): BindMount {
  return {
    kind: "bind",
    source,
    target,
    readOnly,
    ...(createSource === true ? { createSource } : {}),
    ...optionalField("propagation", propagation),
  };
}

function readLongSyntax(context: MountContext, map: MapNode, path: string): Mount | undefined {
  const { reader } = context;
  reader.checkKeys(map, path, VOLUMES_KEY_PATH);
  const type = reader.oneOf(get(map, "type"), `${path}.type`, ["volume", "bind", "tmpfs", "image", "cluster", "npipe"]);
  const target = reader.text(get(map, "target"), `${path}.target`);
  if (type === undefined)
    return get(map, "type") === undefined
      ? reader.reportProblem(map.at, path, "needs type: volume, bind or tmpfs")
      : undefined;
  if (type === "image" || type === "cluster" || type === "npipe")
    return reader.reportProblem(map.at, `${path}.type`, `'${type}' is not supported: use volume, bind or tmpfs`);
  if (target === undefined || !target.startsWith("/"))
    return reader.reportProblem(map.at, path, "needs 'target', an absolute path inside the container");
  for (const otherType of ["bind", "volume", "tmpfs"])
    if (otherType !== type && map.entries.has(otherType))
      reader.reportWarning(
        map.entries.get(otherType)?.keyAt ?? map.at,
        `${path}.${otherType}`,
        `has no effect on a mount of type ${type}`,
      );
  const options = reader.section(get(map, type), `${path}.${type}`, `${VOLUMES_KEY_PATH}.${type}`);
  if (type === "tmpfs") return readLongTmpfs(reader, options, path, normalizeTarget(target));
  const source = reader.text(get(map, "source"), `${path}.source`) ?? "";
  const readOnly = reader.bool(get(map, "read_only"), `${path}.read_only`) ?? false;
  if (source === "")
    return type === "bind"
      ? reader.reportProblem(map.at, path, "needs 'source', the path to mount")
      : unnamedVolume(context, map, path, target, readOnly);
  if (type === "volume") {
    if (/^[./~]/.test(source))
      return reader.reportProblem(map.at, `${path}.source`, `'${source}' is a path: write 'type: bind'`);
    const noCopy = reader.bool(get(options, "nocopy"), `${path}.volume.nocopy`);
    const subpath = reader.text(get(options, "subpath"), `${path}.volume.subpath`);
    return mountOf(context, map, path, {
      source,
      usesLocalVariable: false,
      target,
      readOnly,
      ...(noCopy === true ? { noCopy } : {}),
      ...optionalField("subpath", subpath),
    });
  }
  const propagation = reader.oneOf(get(options, "propagation"), `${path}.bind.propagation`, PROPAGATIONS);
  return mountOf(context, map, path, {
    source: bindSource(source),
    usesLocalVariable: startsWithPwdOrHome(get(map, "source")),
    target,
    readOnly,
    createSource: reader.bool(get(options, "create_host_path"), `${path}.bind.create_host_path`) ?? true,
    ...optionalField("propagation", propagation),
  });
}

function readLongTmpfs(reader: ComposeReader, options: MapNode | undefined, path: string, target: string): TmpfsMount {
  const sizeBytes = reader.bytes(get(options, "size"), `${path}.tmpfs.size`);
  const mode = reader.fileMode(get(options, "mode"), `${path}.tmpfs.mode`);
  return tmpfsOf(target, sizeBytes, mode);
}

function tmpfsOf(
  target: string,
  sizeBytes: number | undefined,
  mode: number | undefined,
  options: readonly string[] = [],
): TmpfsMount {
  return {
    kind: "tmpfs",
    target,
    ...optionalField("sizeBytes", sizeBytes),
    ...optionalField("mode", mode),
    ...(options.length === 0 ? {} : { options }),
  };
}

/** The flags that the engine sets on every tmpfs. */
const TMPFS_DEFAULTS: ReadonlySet<string> = new Set(["defaults", "rw", "noexec", "nosuid", "nodev"]);
/** The other flags that the engine accepts. */
const TMPFS_FLAGS: ReadonlySet<string> = new Set(
  `ro suid dev exec sync async dirsync remount mand nomand atime noatime diratime nodiratime relatime norelatime strictatime
  nostrictatime bind rbind unbindable runbindable private rprivate shared rshared slave rslave`.split(/\s+/),
);
const TMPFS_OPTION_WITH_VALUE = /^([ug]id=\d+|nr_(inodes|blocks)=\d+[kmg]?|mpol=[\w:=-]+|size=\d+%)$/i;

/** Reads entries such as "/run" or "/tmp:size=64m,mode=1777,exec". */
export function readTmpfs(reader: ComposeReader, node: ComposeNode | undefined, path: string): readonly TmpfsMount[] {
  return reader.textList(node, path).flatMap((text) => {
    const mount = parseTmpfs(text);
    if (typeof mount !== "string") return [mount];
    return node === undefined ? [] : (reader.reportProblem(node.at, path, mount) ?? []);
  });
}

/** Returns the mount or an error message. */
function parseTmpfs(text: string): TmpfsMount | string {
  const [target = "", optionsText = ""] = text.split(":");
  if (!target.startsWith("/")) return `'${text}' is not an absolute path inside the container`;
  let sizeBytes: number | undefined;
  let mode: number | undefined;
  const options: string[] = [];
  for (const option of optionsText.split(",").filter((part) => part !== "")) {
    const [name = "", value = ""] = option.split("=");
    if (TMPFS_DEFAULTS.has(option) || TMPFS_FLAGS.has(option) || TMPFS_OPTION_WITH_VALUE.test(option)) {
      options.push(option);
      continue;
    }
    if (name === "size") sizeBytes = parseBytes(value);
    else if (name === "mode") mode = /^0?[0-7]{1,4}$/.test(value) ? Number.parseInt(value, 8) : undefined;
    else return `'${option}' is not a tmpfs option: use size, mode, uid, gid, exec, ro and others`;
    if ((name === "size" ? sizeBytes : mode) === undefined) return `'${option}' cannot be read`;
  }
  // If two flags contradict each other, the later flag wins. So default flags can be dropped only if there are no other
  // flags.
  const hasOnlyDefaults = options.every((option) => TMPFS_DEFAULTS.has(option));
  return tmpfsOf(normalizeTarget(target), sizeBytes, mode, hasOnlyDefaults ? [] : options);
}
