// Finds the ports of databases that a change would open to the internet. A published port answers on every node, and
// neither ufw nor firewalld filters it. Pure.

import { byName } from "../../base/compare.ts";
import type { Danger } from "../../base/errors.ts";
import { isPublicAddress } from "../../base/ip-address.ts";
import { isAnyAddress } from "../../model/network/published-port.ts";
import type { PortSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { specOf } from "../services/current-version.ts";

/** The default TCP ports of servers that are not meant for the internet, and that no web application commonly uses. */
const DATABASES: ReadonlyMap<number, string> = new Map([
  [1433, "SQL Server"],
  [1521, "Oracle"],
  [2379, "etcd"],
  [3306, "MySQL or MariaDB"],
  [5432, "PostgreSQL"],
  [6379, "Redis"],
  [9042, "Cassandra"],
  [9200, "Elasticsearch or OpenSearch"],
  [11211, "Memcached"],
  [26257, "CockroachDB"],
  [27017, "MongoDB"],
]);

type OpenPort = { readonly key: string; readonly service: string; readonly port: PortSpec };

export function databasePortDangers(before: State, after: State): readonly Danger[] {
  const [node] = [...after.node.values()]
    .filter(({ id, address }) => after.nodeStatus.get(id)?.hasPublicAddress ?? isPublicAddress(address.host))
    .sort(byName);
  if (node === undefined) return [];
  const known = new Set(databasePortsOf(before).map(({ key }) => key));
  return databasePortsOf(after)
    .filter(({ key, port }) => port.hostIp === undefined && !known.has(key))
    .map(({ service, port: { target, published } }) => {
      const mapping = `${published.from === published.to ? published.from : target}:${target}`;
      return {
        kind: "database_port_public",
        subject: service,
        message: `${service} would open its ${DATABASES.get(target)} port ${target} to the internet: ${node.name} has a public address, and ufw and firewalld do not filter published ports`,
        hint: `services reach each other without 'ports', and \`davit port-forward ${service} ${target}\` brings the port to your machine. Otherwise name an address: "127.0.0.1:${mapping}" for the hosts themselves, or "0.0.0.0:${mapping}" for everybody`,
      };
    });
}

/** The key leaves out the service, so that a renamed one keeps its port without a danger. */
function databasePortsOf(state: State): readonly OpenPort[] {
  return [...state.service.values()].flatMap((service) =>
    specOf(state, service)
      .template.ports.filter(
        ({ protocol, target, hostIp }) => protocol === "tcp" && DATABASES.has(target) && isAnyAddress(hostIp),
      )
      .map((port) => ({ key: `${service.stack} ${port.published.from} ${port.target}`, service: service.name, port })),
  );
}
