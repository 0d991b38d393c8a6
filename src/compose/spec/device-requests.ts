// Reads `gpus` and `deploy.resources.reservations.devices` into Docker device requests. Pure.

import type { DeviceRequest } from "#contract/services/container.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import type { ComposeReader } from "../values/reader.ts";

const ALL_DEVICES = -1;
const COUNT_LIMITS = { min: -1, max: 1_024, integerOnly: true } as const;

/** Returns undefined when neither key is used. */
export function readDeviceRequests(
  reader: ComposeReader,
  service: MapNode,
  path: string,
): readonly DeviceRequest[] | undefined {
  const gpus = get(service, "gpus");
  const resources = asMap(get(asMap(get(service, "deploy")), "resources"));
  const devices = get(asMap(get(resources, "reservations")), "devices");
  const requests = [
    ...readGpus(reader, gpus, `${path}.gpus`),
    ...reader
      .list(devices, `${path}.deploy.resources.reservations.devices`)
      .flatMap((item, index) =>
        readReservedDevice(reader, item, `${path}.deploy.resources.reservations.devices[${index}]`),
      ),
  ];
  return requests.length === 0 ? undefined : requests;
}

function asMap(node: ComposeNode | undefined): MapNode | undefined {
  return node?.kind === "map" ? node : undefined;
}

function readGpus(reader: ComposeReader, node: ComposeNode | undefined, path: string): readonly DeviceRequest[] {
  if (node === undefined || nonNull(node) === undefined) return [];
  if (node.kind === "scalar") {
    if (node.text === "all") return [{ count: ALL_DEVICES, capabilities: [["gpu"]], options: {} }];
    reader.reportProblem(node.at, path, `'${node.text}' is neither 'all' nor a list of device requests`);
    return [];
  }
  return reader.list(node, path).flatMap((item, index) => {
    const keyPath = `${path}[${index}]`;
    const map = reader.section(item, keyPath, "services.*.gpus");
    const capabilities = new Set(["gpu", ...reader.textList(get(map, "capabilities"), `${keyPath}.capabilities`)]);
    return map === undefined ? [] : (readRequest(reader, map, keyPath, [...capabilities]) ?? []);
  });
}

function readReservedDevice(reader: ComposeReader, item: ComposeNode, keyPath: string): readonly DeviceRequest[] {
  const map = reader.section(item, keyPath, "services.*.deploy.resources.reservations.devices");
  const capabilities = reader.textList(get(map, "capabilities"), `${keyPath}.capabilities`);
  if (map === undefined) return [];
  if (capabilities.length > 0) return readRequest(reader, map, keyPath, capabilities) ?? [];
  return reader.reportProblem(map.at, keyPath, "needs capabilities, such as [gpu]") ?? [];
}

function readRequest(
  reader: ComposeReader,
  map: MapNode,
  keyPath: string,
  capabilities: readonly string[],
): readonly DeviceRequest[] | undefined {
  const ids = reader.textList(get(map, "device_ids"), `${keyPath}.device_ids`);
  const countNode = get(map, "count");
  const isAll = reader.text(countNode, `${keyPath}.count`) === "all";
  const count = isAll ? ALL_DEVICES : reader.number(countNode, `${keyPath}.count`, COUNT_LIMITS);
  const driver = reader.text(get(map, "driver"), `${keyPath}.driver`);
  if (ids.length > 0 && count !== undefined)
    return reader.reportProblem(map.at, keyPath, "needs either count or device_ids, not both");
  const options = reader.textMap(get(map, "options"), `${keyPath}.options`);
  return [
    {
      capabilities: [capabilities.toSorted()],
      options,
      ...(driver === undefined ? {} : { driver }),
      ...(ids.length > 0 ? { ids } : { count: count ?? ALL_DEVICES }),
    },
  ];
}
