// Follows the paths of a tar archive, to find an entry that tar could not create. That must be known before a volume's
// data is deleted to make space for the archive. Pure except for its own tree.

type Kind = "file" | "folder";
type Folder = Map<string, Entry>;
type Entry = "file" | Folder;

/** The limit of Linux file systems. Those of macOS and Windows count characters, so their names can be longer. */
const MAX_NAME_BYTES = 255;

/** Each method takes a path as its segments, and returns why the entry cannot be created, or undefined. */
export class ArchiveTree {
  readonly #root: Folder = new Map();

  add(path: readonly string[], kind: Kind): string | undefined {
    if (path.some(isTooLong)) return `a name has more than ${MAX_NAME_BYTES} bytes`;
    const name = path.at(-1);
    if (name === undefined) return undefined;
    let folder = this.#root;
    for (const segment of path.slice(0, -1)) {
      const entry = folder.get(segment) ?? new Map<string, Entry>();
      // A symbolic link counts as a file: whether tar follows it depends on its target.
      if (typeof entry === "string") return `${JSON.stringify(segment)} is not a folder in the archive`;
      folder.set(segment, entry);
      folder = entry;
    }
    const earlier = folder.get(name);
    if (typeof earlier === "object" && earlier.size > 0)
      return kind === "folder" ? undefined : "the archive also has a folder of that name";
    folder.set(name, kind === "folder" ? new Map() : kind);
    return undefined;
  }

  addHardLink(path: readonly string[], target: readonly string[]): string | undefined {
    let entry: Entry | undefined = this.#root;
    for (const segment of target) entry = typeof entry === "object" ? entry.get(segment) : undefined;
    return typeof entry === "string" ? this.add(path, entry) : "the archive lacks the target of this hard link";
  }
}

/** A byte that is not UTF-8 was decoded as U+FFFD, which would count as three bytes. */
function isTooLong(name: string): boolean {
  return Buffer.byteLength(name.replaceAll("\uFFFD", "?")) > MAX_NAME_BYTES;
}
