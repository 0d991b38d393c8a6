// Reads `x-davit.health`: probes that the node's agent runs itself, so that the image needs no tool for them. The forms
// are `{http: {port: 8080, path: /healthz}}`, `{tcp: {port: 5432}}` and `{grpc: {port: 50051}}`. Optional sibling keys
// are interval, timeout, retries, start_period and start_interval.

import type { Probe } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode } from "../tree/node.ts";
import { type KeyTable, rowsForChildKeys, keyRow } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";

const HEALTH_KEY_PATTERN = "services.*.x-davit.health";
const PORT_LIMITS = { min: 1, max: 65_535, integerOnly: true } as const;

/** One probe type: its keys (separated by spaces) and the function that reads them. */
type ProbeReader = {
  readonly keys: string;
  readonly read: (reader: ComposeReader, map: MapNode, path: string) => Probe | undefined;
};

const PROBE_READERS: Readonly<Record<string, ProbeReader>> = {
  http: {
    keys: "port path",
    read(reader, map, path) {
      const port = readPort(reader, map, path);
      const urlPath = reader.text(get(map, "path"), `${path}.path`) ?? "/";
      if (!urlPath.startsWith("/"))
        return reader.reportProblem(map.at, `${path}.path`, `'${urlPath}' must begin with /`);
      return port === undefined ? reportMissingPort(reader, map, path) : { kind: "http", port, path: urlPath };
    },
  },
  tcp: {
    keys: "port",
    read(reader, map, path) {
      const port = readPort(reader, map, path);
      return port === undefined ? reportMissingPort(reader, map, path) : { kind: "tcp", port };
    },
  },
  grpc: {
    keys: "port service",
    read(reader, map, path) {
      const port = readPort(reader, map, path);
      const service = reader.text(get(map, "service"), `${path}.service`) ?? "";
      return port === undefined ? reportMissingPort(reader, map, path) : { kind: "grpc", port, service };
    },
  },
};

/** The row that describes an `x-davit` key in the table of all Compose keys. */
const EXTENSION_ROW = keyRow("davit");

export const HEALTH_KEYS: KeyTable = {
  [HEALTH_KEY_PATTERN]: keyRow("davit", "a health check over HTTP, TCP or gRPC, run by the node's agent"),
  ...rowsForChildKeys(HEALTH_KEY_PATTERN, EXTENSION_ROW, Object.keys(PROBE_READERS).join(" ")),
  [`${HEALTH_KEY_PATTERN}.interval`]: keyRow("davit", "time between two checks; default: 5s"),
  [`${HEALTH_KEY_PATTERN}.timeout`]: keyRow("davit", "time for one check; default: 3s"),
  [`${HEALTH_KEY_PATTERN}.retries`]: keyRow("davit", "failures in a row until a restart; default: 3"),
  [`${HEALTH_KEY_PATTERN}.start_period`]: keyRow("davit", "time in which failures do not count; default: 10s"),
  [`${HEALTH_KEY_PATTERN}.start_interval`]: keyRow("davit", "the interval while a task starts; default: 500ms"),
  ...Object.assign(
    {},
    ...Object.entries(PROBE_READERS).map(([kind, { keys }]) =>
      rowsForChildKeys(`${HEALTH_KEY_PATTERN}.${kind}`, EXTENSION_ROW, keys),
    ),
  ),
};

export function readProbe(reader: ComposeReader, node: ComposeNode | undefined, path: string): Probe | undefined {
  const map = reader.section(node, path, HEALTH_KEY_PATTERN);
  if (map === undefined) return undefined;
  const configuredProbes = Object.entries(PROBE_READERS).flatMap(([name, probeReader]) => {
    const section = reader.section(get(map, name), `${path}.${name}`, `${HEALTH_KEY_PATTERN}.${name}`);
    return section === undefined ? [] : [{ name, probeReader, section }];
  });
  const [first, second] = configuredProbes;
  if (first === undefined || second !== undefined) {
    const forms = Object.entries(PROBE_READERS).map(([name, { keys }]) => `${name}: {${keys.replaceAll(" ", ", ")}}`);
    return reader.reportProblem(map.at, path, `needs either ${forms.join(" or ")}`);
  }
  return first.probeReader.read(reader, first.section, `${path}.${first.name}`);
}

function readPort(reader: ComposeReader, map: MapNode, path: string): number | undefined {
  return reader.number(get(map, "port"), `${path}.port`, PORT_LIMITS);
}

function reportMissingPort(reader: ComposeReader, map: MapNode, path: string): undefined {
  return reader.reportProblem(map.at, path, "needs 'port' (the port inside the container)");
}
