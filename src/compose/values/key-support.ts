// Defines the support levels of Compose keys, and looks up which keys are allowed in which mapping. Pure.

export type SupportLevel =
  /** Passed to the container engine unchanged. */
  | "engine"
  /** Implemented by davit. */
  | "davit"
  /** davit ignores the key, which is safe, and gives a warning. */
  | "ignored"
  /** Not implemented yet. A file that uses the key is rejected. */
  | "not yet"
  /** Not supported. A file that uses the key is rejected. */
  | "refused";

/**
 * `note` is a remark or an alternative for the user. A support level also applies to nested keys that have no row of
 * their own.
 */
export type KeySupport = { readonly support: SupportLevel; readonly note: string };

/**
 * Rows by path, such as `services.*.image`. A star matches a user-defined name. List indexes are not part of the path.
 */
export type RowsByPath<Row> = Readonly<Record<string, Row>>;

/** Maximum depth when searching for a misplaced key. A match further down is a coincidence. */
const MAX_SEARCH_DEPTH = 4;

/**
 * An index over the key table. The table's rows refer to the functions that read Compose values, and those functions
 * need this index. To avoid an import cycle, load.ts passes the index to them as an argument.
 */
export class KnownKeys<Row extends KeySupport = KeySupport> {
  readonly #rows: RowsByPath<Row>;
  readonly #children = new Map<string, Map<string, Row>>();
  /** Paths of the mappings whose keys are user-defined names. */
  readonly #userNamedPaths = new Set<string>();

  constructor(rows: RowsByPath<Row>) {
    this.#rows = rows;
    for (const [path, row] of Object.entries(rows)) {
      const lastDot = path.lastIndexOf(".");
      const parent = path.slice(0, Math.max(0, lastDot));
      const siblings = this.#children.get(parent) ?? new Map<string, Row>();
      this.#children.set(parent, siblings.set(path.slice(lastDot + 1), row));
      for (let star = path.indexOf(".*"); star !== -1; star = path.indexOf(".*", star + 1))
        this.#userNamedPaths.add(path.slice(0, star));
    }
  }

  /** Returns the row for exactly this path, if there is one. */
  definitionOf(path: string): Row | undefined {
    return Object.hasOwn(this.#rows, path) ? this.#rows[path] : undefined;
  }

  /** Returns the keys allowed in a mapping such as `services.*.healthcheck`. "" is the top level of the file. */
  childrenOf(parent: string): ReadonlyMap<string, Row> {
    return this.#children.get(parent) ?? new Map<string, Row>();
  }

  /** Returns the table path of a key. A user-defined name becomes a star. */
  pathOf(parent: string, key: string): string {
    if (parent === "") return key;
    return this.#userNamedPaths.has(parent) ? `${parent}.*` : `${parent}.${key}`;
  }

  /**
   * Finds nested paths where a misplaced key would be valid, such as `schedule.timezone` for `timezone` in
   * `services.*.x-davit`.
   */
  findNested(parent: string, key: string): readonly string[] {
    const prefix = parent === "" ? "" : `${parent}.`;
    return Object.entries(this.#rows).flatMap(([path, { support }]) => {
      const isMatch =
        path.startsWith(prefix) && path.endsWith(`.${key}`) && (support === "davit" || support === "engine");
      const isShallow = path.slice(prefix.length).split(".").length <= MAX_SEARCH_DEPTH;
      return isMatch && isShallow ? [path.slice(prefix.length).replaceAll("*", "NAME")] : [];
    });
  }
}
