// Defines the support levels of Compose keys, and looks up which keys are allowed in which mapping. Pure.

export type Verdict =
  /** Passed to the container engine unchanged. */
  | "engine"
  /** Implemented by davit. */
  | "davit"
  /** Safe to ignore. Using it gives a warning. */
  | "ignored"
  /** Not implemented yet. A file that uses it is rejected. */
  | "not yet"
  /** A file that uses it is rejected. */
  | "refused";

/**
 * `note` is a remark or an alternative for the user. A support level also applies to nested keys that have no row of
 * their own.
 */
export type KeyVerdict = { readonly verdict: Verdict; readonly note: string };

/**
 * Rows by path, such as `services.*.image`. A star matches a user-defined name. List indexes are not part of the path.
 */
export type Rows<Row> = Readonly<Record<string, Row>>;

/** Maximum depth when searching for a misplaced key. A match further down is a coincidence. */
const MAX_LEVELS = 4;

/**
 * An index over the key table. load.ts passes it to the readers instead of them importing it, so that the rows can
 * refer to reader functions.
 */
export class KnownKeys<Row extends KeyVerdict = KeyVerdict> {
  readonly #rows: Rows<Row>;
  readonly #children = new Map<string, Map<string, Row>>();
  /** Paths of the mappings whose keys are user-defined names. */
  readonly #named = new Set<string>();

  constructor(rows: Rows<Row>) {
    this.#rows = rows;
    for (const [path, row] of Object.entries(rows)) {
      const cut = path.lastIndexOf(".");
      const parent = path.slice(0, Math.max(0, cut));
      const known = this.#children.get(parent) ?? new Map<string, Row>();
      this.#children.set(parent, known.set(path.slice(cut + 1), row));
      for (let star = path.indexOf(".*"); star !== -1; star = path.indexOf(".*", star + 1))
        this.#named.add(path.slice(0, star));
    }
  }

  /** Returns the row for exactly this path, if there is one. */
  row(path: string): Row | undefined {
    return Object.hasOwn(this.#rows, path) ? this.#rows[path] : undefined;
  }

  /** Returns the keys allowed in a mapping such as `services.*.healthcheck`. "" is the top level of the file. */
  at(parent: string): ReadonlyMap<string, Row> {
    return this.#children.get(parent) ?? new Map<string, Row>();
  }

  /** Returns the table path of a key. A user-defined name becomes a star. */
  pathOf(parent: string, key: string): string {
    if (parent === "") return key;
    return this.#named.has(parent) ? `${parent}.*` : `${parent}.${key}`;
  }

  /**
   * Finds nested paths where a misplaced key would be valid, such as `schedule.timezone` for `timezone` in
   * `services.*.x-davit`.
   */
  below(parent: string, key: string): readonly string[] {
    const start = parent === "" ? "" : `${parent}.`;
    return Object.entries(this.#rows).flatMap(([path, { verdict }]) => {
      const isMeant =
        path.startsWith(start) && path.endsWith(`.${key}`) && (verdict === "davit" || verdict === "engine");
      const isNear = path.slice(start.length).split(".").length <= MAX_LEVELS;
      return isMeant && isNear ? [path.slice(start.length).replaceAll("*", "NAME")] : [];
    });
  }
}
