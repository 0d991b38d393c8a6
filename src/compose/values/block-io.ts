// Reads `blkio_config` into I/O limits for block devices. Pure.

import type { BlockIoLimits, DeviceRate } from "#contract/services/container.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import type { ComposeReader } from "./reader.ts";

const BLKIO_KEY_PATTERN = "services.*.blkio_config";
const WEIGHT_LIMITS = { min: 10, max: 1_000, integerOnly: true } as const;
const RATE_LIMITS = { min: 0, max: Number.MAX_SAFE_INTEGER, integerOnly: true } as const;

export function readBlockIo(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
): BlockIoLimits | undefined {
  const map = reader.section(node, path, BLKIO_KEY_PATTERN);
  if (map === undefined) return undefined;
  const rates = (key: string, inBytes: boolean): readonly DeviceRate[] | undefined =>
    readRates(reader, map, key, `${path}.${key}`, inBytes);
  const limits: { readonly [Key in keyof BlockIoLimits]: BlockIoLimits[Key] | undefined } = {
    weight: reader.number(get(map, "weight"), `${path}.weight`, WEIGHT_LIMITS),
    weightDevices: readWeights(reader, map, path),
    readBytes: rates("device_read_bps", true),
    writeBytes: rates("device_write_bps", true),
    readOperations: rates("device_read_iops", false),
    writeOperations: rates("device_write_iops", false),
  };
  return Object.fromEntries(Object.entries(limits).filter(([, value]) => value !== undefined));
}

function readWeights(reader: ComposeReader, map: MapNode, path: string): BlockIoLimits["weightDevices"] | undefined {
  const node = get(map, "weight_device");
  if (nonNull(node) === undefined) return undefined;
  return reader.list(node, `${path}.weight_device`).flatMap((item, index) => {
    const keyPath = `${path}.weight_device[${index}]`;
    const entry = reader.section(item, keyPath, `${BLKIO_KEY_PATTERN}.weight_device`);
    const device = readDevicePath(reader, item, entry, keyPath);
    const weight = reader.number(get(entry, "weight"), `${keyPath}.weight`, WEIGHT_LIMITS);
    if (weight === undefined && get(entry, "weight") === undefined)
      reader.reportProblem(item.at, keyPath, "needs weight");
    return device === undefined || weight === undefined ? [] : [{ path: device, weight }];
  });
}

function readRates(
  reader: ComposeReader,
  map: MapNode,
  key: string,
  path: string,
  inBytes: boolean,
): readonly DeviceRate[] | undefined {
  const node = get(map, key);
  if (nonNull(node) === undefined) return undefined;
  return reader.list(node, path).flatMap((item, index) => {
    const keyPath = `${path}[${index}]`;
    const entry = reader.section(item, keyPath, `${BLKIO_KEY_PATTERN}.${key}`);
    const device = readDevicePath(reader, item, entry, keyPath);
    const value = get(entry, "rate");
    const rate = inBytes
      ? reader.bytes(value, `${keyPath}.rate`)
      : reader.number(value, `${keyPath}.rate`, RATE_LIMITS);
    if (rate === undefined && value === undefined) reader.reportProblem(item.at, keyPath, "needs rate");
    return device === undefined || rate === undefined ? [] : [{ path: device, rate }];
  });
}

function readDevicePath(
  reader: ComposeReader,
  item: ComposeNode,
  entry: MapNode | undefined,
  keyPath: string,
): string | undefined {
  const device = reader.text(get(entry, "path"), `${keyPath}.path`);
  if (device?.startsWith("/") === true) return device;
  return reader.reportProblem(item.at, keyPath, "needs 'path', the device's absolute path on the node");
}
