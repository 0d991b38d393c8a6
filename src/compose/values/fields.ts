// Defines readers for Compose keys that map to one spec field each; keys/services.ts assigns them to the keys.
// Unordered lists are sorted, so that the spec hash does not depend on their order in the file. Pure.

import { byName, compareBy } from "#core/base/compare.ts";
import type { ContainerSpec, RuntimeOptions } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import type { KeyRow, SpecPart, FieldReader } from "./key-row.ts";
import type { ComposeReader } from "./reader.ts";
import { parseDuration } from "./values.ts";

/** The largest number of microseconds that can be passed to the engine without losing precision. */
const MAX_MICROS = 2 ** 52;

/**
 * Reads the fields of one part of the service spec, such as `container`. Each key's row in `rows` names the field and
 * the function that reads its value. The loop goes over the keys in the file instead of all rows, because most services
 * use only a few keys.
 */
export function readFields(
  reader: ComposeReader,
  rows: ReadonlyMap<string, KeyRow>,
  part: SpecPart,
  map: MapNode | undefined,
  path: string,
): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const [key, { node }] of map?.entries ?? []) {
    const field = rows.get(key)?.[part];
    if (field === undefined || nonNull(node) === undefined) continue;
    const [fieldName, readValue] = field;
    const value = readValue(reader, node, `${path}.${key}`);
    if (value !== undefined) fields[fieldName] = value;
  }
  return fields;
}

/**
 * Reads a string. An empty string, which an unset variable produces, counts as absent, so the default of the image or
 * the engine applies.
 */
export function readNonEmptyText(reader: ComposeReader, node: ComposeNode, path: string): string | undefined {
  return reader.text(node, path) || undefined;
}

export function readTextList(reader: ComposeReader, node: ComposeNode, path: string): readonly string[] {
  return reader.textList(node, path);
}

export function readSortedUniqueList(reader: ComposeReader, node: ComposeNode, path: string): readonly string[] {
  return [...new Set(reader.textList(node, path))].sort();
}

/** Sorts but keeps duplicates, because removing them would change the hash of existing specs. */
export function readSortedList(reader: ComposeReader, node: ComposeNode, path: string): readonly string[] {
  return reader.textList(node, path).toSorted();
}

export function readBool(reader: ComposeReader, node: ComposeNode, path: string): boolean | undefined {
  return reader.bool(node, path);
}

/** Reads a flag that is off by default. `false` becomes undefined, so it gives the same spec as an absent key. */
export function trueOrUndefined(reader: ComposeReader, node: ComposeNode, path: string): boolean | undefined {
  return reader.bool(node, path) === true || undefined;
}

/** Returns milliseconds. */
export function readDurationMs(reader: ComposeReader, node: ComposeNode, path: string): number | undefined {
  return reader.duration(node, path);
}

export function readByteSize(reader: ComposeReader, node: ComposeNode, path: string): number | undefined {
  return reader.bytes(node, path);
}

export function enumReader<const Word extends string>(choices: readonly Word[]): FieldReader<Word> {
  return (reader, node, path) => reader.oneOf(node, path, choices);
}

export function readTextMap(reader: ComposeReader, node: ComposeNode, path: string): Readonly<Record<string, string>> {
  return reader.textMap(node, path);
}

export function integerReader(min: number, max: number): FieldReader<number> {
  return (reader, node, path) => reader.number(node, path, { min, max, integerOnly: true });
}

/**
 * Reads a namespace mode. Sharing a namespace with another container is rejected, because that container may run on
 * another node.
 */
export function namespaceModeReader(choices: readonly string[]): FieldReader<string> {
  return (reader, node, path) => {
    const text = reader.text(node, path);
    if (text === undefined || text === "") return undefined;
    if (/^(service|container):/.test(text))
      return reader.reportProblem(
        node.at,
        path,
        `'${text}' is not supported: tasks of two services may run on different nodes`,
      );
    return reader.oneOf(node, path, choices);
  };
}

/** Accepts a number of microseconds, or a duration with a unit. -1 means no limit. */
export function readMicroseconds(reader: ComposeReader, node: ComposeNode, path: string): number | undefined {
  const text = reader.text(node, path);
  if (text === undefined) return undefined;
  const durationMs = /[a-z]$/.test(text) ? parseDuration(text) : undefined;
  return durationMs === undefined
    ? reader.number(node, path, { min: -1, max: MAX_MICROS, integerOnly: true })
    : Math.round(durationMs * 1_000);
}

export function readSwap(reader: ComposeReader, node: ComposeNode, path: string): number | undefined {
  return reader.text(node, path) === "-1" ? -1 : reader.bytes(node, path);
}

export function readCpuset(reader: ComposeReader, node: ComposeNode, path: string): string | undefined {
  const text = reader.text(node, path);
  if (text === undefined || /^\d+(-\d+)?(,\d+(-\d+)?)*$/.test(text)) return text;
  return reader.reportProblem(node.at, path, `'${text}' is not a list of CPUs: write 0-3 or 0,2`);
}

export function readUlimits(reader: ComposeReader, node: ComposeNode, path: string): RuntimeOptions["ulimits"] {
  const map = reader.map(node, path);
  if (map === undefined) return undefined;
  const range = { min: -1, max: Number.MAX_SAFE_INTEGER, integerOnly: true } as const;
  const limits = [...map.entries].flatMap(([name, { node: limit }]) => {
    const keyPath = `${path}.${name}`;
    if (limit.kind === "map") {
      reader.checkKeys(limit, keyPath, "services.*.ulimits.*");
      const soft = reader.number(get(limit, "soft"), `${keyPath}.soft`, range);
      const hard = reader.number(get(limit, "hard"), `${keyPath}.hard`, range);
      if (soft !== undefined && hard !== undefined) return [{ name, soft, hard }];
      reader.reportProblem(limit.at, keyPath, "needs both 'soft' and 'hard'");
      return [];
    }
    const value = reader.number(limit, keyPath, range);
    return value === undefined ? [] : [{ name, soft: value, hard: value }];
  });
  return limits.sort(byName);
}

export function readDevices(reader: ComposeReader, node: ComposeNode, path: string): RuntimeOptions["devices"] {
  const devices = reader.list(node, path).flatMap((item, index) => {
    const keyPath = `${path}[${index}]`;
    const map = item.kind === "map" ? item : undefined;
    if (map !== undefined) reader.checkKeys(map, keyPath, "services.*.devices");
    const shortParts = map === undefined ? (reader.text(item, keyPath) ?? "").split(":") : [];
    const source =
      map === undefined ? (shortParts[0] ?? "") : (reader.text(get(map, "source"), `${keyPath}.source`) ?? "");
    const target = map === undefined ? shortParts[1] : reader.text(get(map, "target"), `${keyPath}.target`);
    const permissions =
      map === undefined ? shortParts[2] : reader.text(get(map, "permissions"), `${keyPath}.permissions`);
    if (!source.startsWith("/")) {
      const reason = source.includes("=")
        ? ": devices by name (CDI) are not supported yet"
        : " is not a device's absolute path";
      return reader.reportProblem(item.at, keyPath, `'${source}'${reason}`) ?? [];
    }
    if (permissions !== undefined && !/^[rwm]{1,3}$/.test(permissions))
      return (
        reader.reportProblem(
          item.at,
          keyPath,
          `'${permissions}' is not a device permission: use the letters r, w and m`,
        ) ?? []
      );
    return [{ source, target: target ?? source, permissions: permissions ?? "rwm" }];
  });
  return devices.sort(compareBy((one) => one.target));
}

export function readDeviceCgroupRules(
  reader: ComposeReader,
  node: ComposeNode,
  path: string,
): readonly string[] | undefined {
  const texts = readSortedUniqueList(reader, node, path);
  for (const text of texts)
    if (!/^[acb] ([0-9]+|\*):([0-9]+|\*) [rwm]{1,3}$/.test(text))
      reader.reportProblem(node.at, path, `'${text}' is not a device cgroup rule, such as c 1:3 rwm`);
  return texts;
}

/** Returns "name:address" strings for both the list and the mapping syntax. */
export function readExtraHosts(reader: ComposeReader, node: ComposeNode, path: string): readonly string[] | undefined {
  const pairs =
    node.kind === "map"
      ? [...node.entries].flatMap(([name, entry]) =>
          reader.textList(entry.node, `${path}.${name}`).map((address) => [name, address] as const),
        )
      : reader.textList(node, path).map((text) => {
          const splitIndex = text.search(/[=:]/);
          return [
            splitIndex === -1 ? text : text.slice(0, splitIndex),
            splitIndex === -1 ? "" : text.slice(splitIndex + 1),
          ] as const;
        });
  const hosts = pairs.flatMap(([name, address]) => {
    const bareAddress = address.replace(/^\[(.*)\]$/, "$1");
    if (name !== "" && (bareAddress === "host-gateway" || /^[0-9a-fA-F.:]+$/.test(bareAddress)))
      return [`${name}:${bareAddress}`];
    return (
      reader.reportProblem(
        node.at,
        path,
        `'${name}:${address}' is not a host name with an address, such as name=10.0.0.1`,
      ) ?? []
    );
  });
  return [...new Set(hosts)].sort();
}

export function readLogging(
  reader: ComposeReader,
  node: ComposeNode,
  path: string,
): ContainerSpec["logging"] | undefined {
  const map = reader.section(node, path, "services.*.logging");
  if (map === undefined) return undefined;
  const options = reader.textMap(get(map, "options"), `${path}.options`);
  return { driver: reader.text(get(map, "driver"), `${path}.driver`) ?? "json-file", options };
}
