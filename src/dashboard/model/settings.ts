// Defines a setting as the dashboard shows it (a Compose key with its value), and the helpers that write values in
// Compose's notation. Pure.

export type Setting = {
  /** The key below the service in a Compose file, such as `deploy.replicas`. Each item of a list repeats its key. */
  readonly key: string;
  readonly value: string;
  /** The data that `value` omits, such as a password or the id of a file's content. It is compared, but never shown. */
  readonly hiddenValue?: string;
};

/** Replaces values that are often passwords, because screens get shared. */
const MASK = "••••••";
const DURATION_UNITS = { h: 3_600_000, m: 60_000, s: 1_000 };
const BYTE_UNITS = { g: 1024 ** 3, m: 1024 ** 2, k: 1024 };

/** Says how to show a value. A string is the Compose key for the unchanged value. A function returns the settings. */
export type Describer<Value> = string | ((value: Value) => readonly Setting[]);
/** One describer for each field of `Spec`. A new field without a describer is a compile error. */
export type Describers<Spec> = { readonly [Field in keyof Spec]-?: Describer<NonNullable<Spec[Field]>> };

/** Returns a function that lists the settings of an object, in the order of `describers`. */
export function describeFields<Spec extends object>(describers: Describers<Spec>): (spec: Spec) => readonly Setting[] {
  return (spec) =>
    Object.entries<Describer<never>>(describers).flatMap(([field, describer]) => {
      const value = spec[field as keyof Spec];
      if (value === undefined) return [];
      return typeof describer === "string" ? settingsAt(describer, value) : describer(value as never);
    });
}

/** Returns one setting for each entry of a mapping, and one for any other value. */
export function settingsAt(key: string, value: unknown): readonly Setting[] {
  if (value === undefined) return [];
  if (typeof value !== "object" || value === null || Array.isArray(value)) return [{ key, value: formatInline(value) }];
  return Object.entries(value).flatMap(([name, child]) => settingsAt(`${key}.${name}`, child));
}

/** Returns a describer that converts the value. The setting is omitted if `convert` returns undefined. */
export function describeConverted<Value>(key: string, convert: (value: Value) => unknown): Describer<Value> {
  return (value) => settingsAt(key, convert(value));
}

/** Returns a describer with one setting for each item of a list. */
export function describeItems<Item>(
  key: string,
  convert: (item: Item) => unknown = (item) => item,
): Describer<readonly Item[]> {
  return (list) => list.map((item) => itemSetting(key, convert(item), item));
}

export function itemSetting(key: string, displayValue: unknown, item: unknown): Setting {
  return { key, value: formatInline(displayValue), hiddenValue: JSON.stringify(item) };
}

export function maskValues(values: Readonly<Record<string, string>> | undefined): Record<string, string> | undefined {
  const names = Object.keys(values ?? {});
  return names.length === 0 ? undefined : Object.fromEntries(names.map((name) => [name, MASK]));
}

export function maskedSetting(key: string, value: string): Setting {
  return { key, value: MASK, hiddenValue: value };
}

/** Writes a value on one line, in YAML's flow style. Entries without a value are omitted. */
function formatInline(value: unknown): string {
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value))
    return `[${value.map((item) => (typeof item === "string" ? JSON.stringify(item) : formatInline(item))).join(", ")}]`;
  const entries = Object.entries(value).filter(([, child]) => child !== undefined);
  return `{${entries.map(([name, child]) => `${name}: ${formatInline(child)}`).join(", ")}}`;
}

/** Writes a duration without rounding: "5m", "90s" or "250ms". */
export function formatComposeDuration(ms: number | undefined): string | undefined {
  return ms === 0 ? "0s" : withUnit(ms, DURATION_UNITS, "ms");
}

/** Writes a size without rounding: "256m", "1g" or "1000". */
export function formatComposeSize(bytes: number | undefined): string | undefined {
  return withUnit(bytes, BYTE_UNITS, "");
}

function withUnit(amount: number | undefined, units: Record<string, number>, baseUnit: string): string | undefined {
  if (amount === undefined) return undefined;
  const [unit, factor] = Object.entries(units).find(([, unitSize]) => amount > 0 && amount % unitSize === 0) ?? [
    baseUnit,
    1,
  ];
  return `${amount / factor}${unit}`;
}

/** Returns undefined for 0, which means "no limit" or "none" in a specification. */
export function nonZero(amount: number): number | undefined {
  return amount === 0 ? undefined : amount;
}

export function nonEmpty<Item>(list: readonly Item[]): readonly Item[] | undefined {
  return list.length === 0 ? undefined : list;
}

/** Moves entries with the same key next to each other, and otherwise keeps their order. */
export function groupedByKey<Entry extends { readonly key: string }>(entries: readonly Entry[]): readonly Entry[] {
  return [...Map.groupBy(entries, ({ key }) => key).values()].flat();
}
