// Reads `x-davit.policy`, which lists the services that may connect to a service, and on which ports. Without a policy,
// all services on a common network may connect to every port.

import { compareBy, compareText } from "#core/base/compare.ts";
import type { AllowedCaller, PortProtocol, EndpointSpec } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get } from "../tree/node.ts";
import { type KeyTable, rowsForChildKeys, keyRow } from "../values/key-row.ts";
import type { ComposeReader } from "../values/reader.ts";

const POLICY_PATH = "services.*.x-davit.policy";

export const POLICY_KEYS: KeyTable = {
  [POLICY_PATH]: keyRow(
    "davit",
    "which services may connect to which ports; default: all services on a common network, all ports",
  ),
  ...rowsForChildKeys(POLICY_PATH, keyRow("davit"), "from ports"),
};
type Port = AllowedCaller["ports"][number];

/**
 * Reads `[{from: api, ports: [8080, 53/udp]}]`. An empty list denies all callers. `toFullName` expands the name of a
 * service in the same Compose file, and leaves other names unchanged.
 */
export function readAccessPolicy(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
  toFullName: (name: string) => string,
): Pick<EndpointSpec, "policy"> {
  if (node === undefined) return {};
  const callers = new Map<string, AllowedCaller>();
  for (const [index, item] of reader.list(node, path).entries()) {
    const keyPath = `${path}[${index}]`;
    const map = reader.section(item, keyPath, POLICY_PATH);
    const name = reader.text(get(map, "from"), `${keyPath}.from`);
    if (map === undefined) continue;
    const ports = readPorts(reader, get(map, "ports"), `${keyPath}.ports`);
    if (name === undefined || name === "" || ports.length === 0) {
      reader.reportProblem(item.at, keyPath, "must be {from: SERVICE, ports: [8080, 53/udp]}");
      continue;
    }
    const from = toFullName(name);
    if (callers.has(from)) reader.reportProblem(item.at, keyPath, `names ${name} twice`);
    callers.set(from, { from, ports });
  }
  return { policy: [...callers.values()].toSorted(compareBy((one) => one.from)) };
}

/** Returns the ports sorted by number, TCP before UDP. */
function readPorts(reader: ComposeReader, node: ComposeNode | undefined, path: string): readonly Port[] {
  const ports = new Map<string, Port>();
  for (const text of reader.textList(node, path)) {
    const match = /^(\d{1,5})(?:\/(tcp|udp))?$/.exec(text);
    const port = Number(match?.[1]);
    if (node !== undefined && (match === null || port < 1 || port > 65_535)) {
      reader.reportProblem(node.at, path, `'${text}' is not a port inside the container: write 8080 or 53/udp`);
      continue;
    }
    const protocol: PortProtocol = match?.[2] === "udp" ? "udp" : "tcp";
    ports.set(`${port}/${protocol}`, { port, protocol });
  }
  return [...ports.values()].toSorted((a, b) => a.port - b.port || compareText(a.protocol, b.protocol));
}
