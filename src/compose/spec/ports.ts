// Reads the `ports` of a service (short and long syntax) into port specs. If a range of host ports maps to one
// container port, davit picks one free port from the range. Two ranges of equal length are mapped pairwise. Pure.

import { hostIpProblem } from "#core/model/network/published-port.ts";
import type { PortSpec } from "#core/model/services/service-spec.ts";
import { type ComposeNode, get, type MapNode } from "../tree/node.ts";
import { parsePortText } from "../tree/port-text.ts";
import type { ComposeReader } from "../values/reader.ts";
import { parsePortRange, type PortRange } from "../values/values.ts";

/** The range from which a host port is picked when none is given, as in Swarm. */
export const DYNAMIC_PORTS: PortRange = { from: 30_000, to: 32_767 };

/**
 * Maximum number of ports per service. Each port needs a record per task and a rule on its node. A service with
 * thousands of ports should use host networking.
 */
const MAX_PORTS = 1_000;

type ParsedPort = {
  readonly target: PortRange;
  readonly published: PortRange;
  readonly protocol: "tcp" | "udp";
  readonly hostIp: string | undefined;
  readonly mode: "ingress" | "host";
  readonly names: readonly string[];
};

/** Matches port names that are valid in a DNS name: `_web-api._tcp.shop`. */
const PORT_NAME = /^[a-z0-9]([a-z0-9-]{0,60}[a-z0-9])?$/;

export function readPorts(reader: ComposeReader, node: ComposeNode | undefined, path: string): readonly PortSpec[] {
  let remainingPortCount = MAX_PORTS;
  const ports = reader.list(node, path).flatMap((item, index) => {
    const keyPath = `${path}[${index}]`;
    const parsed = item.kind === "map" ? readLongSyntax(reader, item, keyPath) : readShortSyntax(reader, item, keyPath);
    if (parsed === undefined) return [];
    const problem = hostIpProblem(parsed.hostIp);
    if (problem !== undefined) return reader.reportProblem(item.at, keyPath, problem) ?? [];
    remainingPortCount -= parsed.target.to - parsed.target.from + 1;
    if (remainingPortCount < 0)
      return (
        reader.reportProblem(
          item.at,
          keyPath,
          `exceeds the limit of ${MAX_PORTS} ports for one service: use network_mode: host instead`,
        ) ?? []
      );
    return expandRanges(reader, item, keyPath, parsed);
  });
  const portsByText = new Map(ports.map((port) => [JSON.stringify(port), port]));
  // In Docker, `0.0.0.0` and `::` together mean both IP versions. In davit, `::` alone does.
  const isCovered = (port: PortSpec): boolean =>
    port.hostIp === "0.0.0.0" && port.mode === "ingress" && portsByText.has(JSON.stringify({ ...port, hostIp: "::" }));
  return [...portsByText.values()].filter((port) => !isCovered(port));
}

/** The order of a service's ports. It is part of the specification's hash, so it must not change. */
export function comparePorts(a: PortSpec, b: PortSpec): number {
  return a.target - b.target || a.published.from - b.published.from || (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1);
}

function readShortSyntax(reader: ComposeReader, node: ComposeNode, path: string): ParsedPort | undefined {
  const text = reader.text(node, path) ?? "";
  const parts = parsePortText(text);
  if (parts === undefined)
    return reader.reportProblem(
      node.at,
      path,
      `'${text}' is not a port: write 8080:80, 127.0.0.1:8080:80/udp or a range like 8080-8089:80`,
    );
  const { hostIp, published, target, protocol } = parts;
  if (protocol !== "tcp" && protocol !== "udp")
    return reader.reportProblem(node.at, path, `'${protocol}' is not tcp or udp`);
  const targets = parsePortRange(target);
  const hostPorts = published === "" ? DYNAMIC_PORTS : parsePortRange(published);
  if (targets === undefined || hostPorts === undefined)
    return reader.reportProblem(node.at, path, `'${text}' is not a port range (1–65535)`);
  return { target: targets, published: hostPorts, protocol, hostIp, mode: "ingress", names: [] };
}

function readLongSyntax(reader: ComposeReader, map: MapNode, path: string): ParsedPort | undefined {
  reader.checkKeys(map, path, "services.*.ports");
  const target = reader.number(get(map, "target"), `${path}.target`, { min: 1, max: 65_535, integerOnly: true });
  const text = reader.text(get(map, "published"), `${path}.published`);
  const published = text === undefined ? DYNAMIC_PORTS : parsePortRange(text);
  const protocol = reader.oneOf(get(map, "protocol"), `${path}.protocol`, ["tcp", "udp"]) ?? "tcp";
  const mode = reader.oneOf(get(map, "mode"), `${path}.mode`, ["ingress", "host"]) ?? "ingress";
  if (target === undefined)
    return get(map, "target") === undefined
      ? reader.reportProblem(map.at, path, "needs 'target', the port inside the container")
      : undefined;
  if (published === undefined)
    return reader.reportProblem(map.at, `${path}.published`, `'${text}' is not a port range (1–65535)`);
  return {
    target: { from: target, to: target },
    published,
    protocol,
    hostIp: reader.text(get(map, "host_ip"), `${path}.host_ip`)?.replace(/^\[(.*)\]$/, "$1"),
    mode,
    names: readPortNames(reader, map, path),
  };
}

/**
 * Returns `name` and `app_protocol` as names for SRV records. A value that is not a valid DNS label is treated as a
 * mere description and dropped.
 */
function readPortNames(reader: ComposeReader, map: MapNode, path: string): readonly string[] {
  const values = [
    reader.text(get(map, "name"), `${path}.name`),
    reader.text(get(map, "app_protocol"), `${path}.app_protocol`),
  ];
  const names = values.flatMap((name) => (name === undefined ? [] : [name.toLowerCase()]));
  return [...new Set(names)].filter((name) => PORT_NAME.test(name));
}

function expandRanges(reader: ComposeReader, node: ComposeNode, path: string, parsed: ParsedPort): readonly PortSpec[] {
  const { target, published, protocol, hostIp, mode, names } = parsed;
  const base = {
    protocol,
    mode,
    ...(hostIp === undefined ? {} : { hostIp }),
    ...(names.length === 0 ? {} : { names }),
  };
  const count = target.to - target.from + 1;
  if (count === 1) return [{ ...base, target: target.from, published }];
  const isDynamic = published === DYNAMIC_PORTS;
  if (!isDynamic && published.to - published.from + 1 !== count) {
    reader.reportProblem(
      node.at,
      path,
      `${published.from}-${published.to} and ${target.from}-${target.to} are ranges of different lengths`,
    );
    return [];
  }
  return Array.from({ length: count }, (_, index) => ({
    ...base,
    target: target.from + index,
    published: isDynamic ? DYNAMIC_PORTS : { from: published.from + index, to: published.from + index },
  }));
}
