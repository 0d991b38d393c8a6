// Opens files of a running container from its host. The kernel would resolve the container's links against the host's
// root, and the container may swap a folder for a link at any time. So each name is opened in an open folder, and links
// are resolved here. A path is a string with one character for each byte, because names need not be UTF-8.

import { closeSync, constants, fstatSync, lstatSync, openSync, readlinkSync, type Stats, statfsSync } from "node:fs";
import { posix } from "node:path";

/** Refers to a file without opening it, which could start a device or wait for a pipe. */
const O_PATH = 0o10000000;
/** The limit of Linux. */
const MAX_LINKS = 40;
/** proc, sysfs and both kinds of cgroup. Their files act with the rights of whoever opens them. */
const KERNEL_FILE_SYSTEMS: ReadonlySet<number> = new Set([0x9fa0, 0x62656572, 0x27e0eb, 0x63677270]);

export function toBytes(text: string): string {
  return Buffer.from(text).toString("latin1");
}

export class ContainerFile {
  /** The path in the container, without links. */
  readonly path: string;
  readonly stats: Stats;
  /** A path on the host that leads to this very file, even after it was renamed. */
  readonly handle: string;
  readonly #fd: number;
  #belongsToKernel: boolean | undefined;

  constructor(hostPath: string | Buffer, path: string) {
    this.#fd = openSync(hostPath, O_PATH | constants.O_NOFOLLOW);
    this.path = path;
    this.stats = fstatSync(this.#fd);
    this.handle = `/proc/${process.pid}/fd/${this.#fd}`;
  }

  get belongsToKernel(): boolean {
    return (this.#belongsToKernel ??= KERNEL_FILE_SYSTEMS.has(statfsSync(this.handle).type));
  }

  /** Use the result only in calls that do not follow a link at the end of a path. */
  hostPathOf(name: string): Buffer {
    if (!this.stats.isDirectory()) throw new Error(`${this.path} is not a directory`);
    if (this.belongsToKernel) throw new Error(`the files in ${this.path} belong to the kernel: use \`davit exec\``);
    return Buffer.from(`${this.handle}/${name}`, "latin1");
  }

  child(name: string): ContainerFile | undefined {
    const hostPath = this.hostPathOf(name);
    // Most files of a copy are new, and an exception for each would be slow.
    if (lstatSync(hostPath, { throwIfNoEntry: false }) === undefined) return undefined;
    try {
      return new ContainerFile(hostPath, posix.join(this.path, name));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
      throw error;
    }
  }

  readLink(name: string): string {
    return readlinkSync(this.hostPathOf(name), "buffer").toString("latin1");
  }

  [Symbol.dispose](): void {
    closeSync(this.#fd);
  }
}

/** Follows links as the container would. `create` may make a missing folder. */
export function openFolder(
  root: ContainerFile,
  path: string,
  create?: (parent: ContainerFile, name: string) => void,
): ContainerFile {
  using opened = new DisposableStack();
  const folders: ContainerFile[] = [];
  const names = path.split("/");
  for (let links = 0, name = names.shift(); name !== undefined; name = names.shift()) {
    if (name === "..") folders.pop();
    if (["", ".", ".."].includes(name)) continue;
    const parent = folders.at(-1) ?? root;
    let file = opened.use(parent.child(name));
    if (file === undefined) create?.(parent, name);
    file ??= opened.use(parent.child(name));
    if (file === undefined) throw new Error(`there is no directory ${path} in the container`);
    if (file.stats.isSymbolicLink()) {
      if (++links > MAX_LINKS) throw new Error(`the links in ${path} form a loop`);
      const target = parent.readLink(name);
      if (target.startsWith("/")) folders.length = 0;
      names.unshift(...target.split("/"));
    } else folders.push(file);
  }
  const folder = folders.at(-1) ?? root;
  return new ContainerFile(folder.hostPathOf("."), folder.path);
}
