// Runs Debian's BIND on a lab host of its own. It has the zone `test`, which one key may update.

import { randomBytes } from "node:crypto";
import { Resolver } from "node:dns/promises";
import { writeFileSync } from "node:fs";
import { buildLayers, layerPath } from "../apps/layers.ts";
import type { Lab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";

export const NAME_SERVER = "ns";

const CONFIG = `include "/opt/key";
options { directory "/opt"; recursion no; dnssec-validation no; notify no; };
controls { };
zone "test" { type primary; file "zone"; update-policy { grant claim zonesub A; }; };
`;

/** Returns a key file, as tsig-keygen prints it. */
export function newKey(): string {
  return `key "claim" {\n\talgorithm hmac-sha256;\n\tsecret "${randomBytes(32).toString("base64")}";\n};\n`;
}

export async function startNameServer(lab: Lab, key: string): Promise<void> {
  await buildLayers(["bind"]);
  await lab.add(NAME_SERVER, "bare");
  const folder = lab.pathOf(NAME_SERVER, "/opt");
  await runOrThrow(["tar", "-xf", layerPath("bind"), "-C", folder]);
  const zone = `$TTL 30\n@ SOA ns admin 1 60 60 600 30\n@ NS ns\nns A ${lab.ip(NAME_SERVER)}\nalias CNAME ns\n`;
  for (const [name, text] of Object.entries({ config: CONFIG, zone, key })) writeFileSync(`${folder}/${name}`, text);
  const libraries = "LD_LIBRARY_PATH=/opt/lib/x86_64-linux-gnu";
  await lab.on(NAME_SERVER, `systemd-run -u named -p Type=forking -E ${libraries} /opt/usr/sbin/named -c /opt/config`);
}

export async function replaceKey(lab: Lab, key: string): Promise<void> {
  writeFileSync(lab.pathOf(NAME_SERVER, "/opt/key"), key);
  await lab.on(NAME_SERVER, "systemctl restart named");
}

/** Returns the name's addresses, with commas between them. A new resolver has nothing in its cache. */
export async function resolveName(lab: Lab, name: string): Promise<string> {
  const resolver = new Resolver();
  resolver.setServers([lab.ip(NAME_SERVER)]);
  return (await resolver.resolve4(name)).join();
}
