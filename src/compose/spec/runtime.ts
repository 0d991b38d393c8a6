// Reads the options that are passed to the container engine. Most options come from one Compose key. That key's row in
// the key table (keys/services.ts) says how to read it. The exception is device requests, which come from two keys.
// Pure.

import type { RuntimeOptions } from "../../core/model/service-spec.ts";
import type { KeyRow } from "../keys/row.ts";
import { get, type MapNode } from "../tree/node.ts";
import { readDeviceRequests } from "./device-requests.ts";
import { readFields } from "./fields.ts";
import type { ComposeReader } from "./reader.ts";

/** Reads the engine options of one service. `rows` are the table rows for the keys of a service. */
export function readRuntime(
  reader: ComposeReader,
  rows: ReadonlyMap<string, KeyRow>,
  service: MapNode,
  path: string,
): RuntimeOptions {
  const options = readFields(reader, rows, "runtime", service, path);
  warnAboutHostGateway(reader, service, path);
  const deviceRequests = readDeviceRequests(reader, service, path);
  return { ...options, ...(deviceRequests === undefined ? {} : { deviceRequests }) };
}

/** Warns about host-gateway, because davit's firewall rules block containers from reaching programs on their node. */
function warnAboutHostGateway(reader: ComposeReader, service: MapNode, path: string): void {
  const hosts = service.entries.get("extra_hosts");
  const mode = get(service, "network_mode");
  if (hosts === undefined || (mode?.kind === "scalar" && mode.text === "host")) return;
  const { node } = hosts;
  const items =
    node.kind === "map"
      ? [...node.entries.values()].map((entry) => entry.node)
      : node.kind === "list"
        ? node.items
        : [node];
  if (items.some((item) => item.kind === "scalar" && item.text.endsWith("host-gateway")))
    reader.reportWarning(
      node.at,
      `${path}.extra_hosts`,
      "host-gateway is the task's node: containers can reach its published ports and ports 80 and 443, but no other programs on it",
    );
}
