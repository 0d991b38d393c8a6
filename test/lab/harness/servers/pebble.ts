// Runs Pebble, the test ACME server of Let's Encrypt, on this machine. It validates challenges on the real ports, and
// resolves names only through a DNS server of its own.

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { decode, encode } from "dns-packet";
import { waitUntil } from "../cluster.ts";
import { CACHE } from "../conda-programs.ts";
import type { Lab } from "../lab.ts";
import { runCommand, runOrThrow } from "../run-command.ts";

export type Pebble = { readonly rootFile: string; readonly stop: () => void };

/** The registry's certificate is valid for the lab's gateway, so other servers there use it too. */
export function gatewayTlsOf(lab: Lab): { readonly ca: string; readonly cert: string; readonly key: string } {
  const path = (name: string): string => join(lab.directory, "registry", name);
  return { ca: path("ca.crt"), cert: path("tls.crt"), key: path("tls.key") };
}

export function pebbleDirectoryOf(lab: Lab): string {
  return `https://${lab.gateway}:14000/dir`;
}

/** `addresses` has the only names that exist. */
export async function startPebble(lab: Lab, addresses: Readonly<Record<string, string>>): Promise<Pebble> {
  const dns = createSocket("udp4", (bytes, from) => {
    const { id, questions = [] } = decode(bytes);
    const answers = questions.flatMap(({ type, name }) => {
      const data = addresses[name];
      return type === "A" && data !== undefined ? [{ type, name, data }] : [];
    });
    dns.send(encode({ type: "response", id, questions, answers }), from.port, from.address);
  });
  await once(dns.bind(0, lab.gateway), "listening");
  const { ca, cert: certificate, key: privateKey } = gatewayTlsOf(lab);
  const [configFile, rootFile] = [join(lab.directory, "pebble.json"), join(lab.directory, "pebble-root.pem")];
  const listeners = {
    listenAddress: new URL(pebbleDirectoryOf(lab)).host,
    managementListenAddress: `${lab.gateway}:15000`,
  };
  writeFileSync(
    configFile,
    JSON.stringify({ pebble: { ...listeners, certificate, privateKey, httpPort: 80, tlsPort: 443 } }),
  );
  const argv = [await pebbleProgram(), "-config", configFile, "-dnsserver", `${lab.gateway}:${dns.address().port}`];
  const server = Bun.spawn(argv, { env: { PEBBLE_VA_NOSLEEP: "1" }, stdout: "ignore" });
  const request = [
    "curl",
    "-fsS",
    "--cacert",
    ca,
    "-o",
    rootFile,
    `https://${listeners.managementListenAddress}/roots/0`,
  ] as const;
  await waitUntil("Pebble answers", 60_000, async () => (await runCommand(request)).exitCode === 0);
  return {
    rootFile,
    stop: () => {
      server.kill();
      dns.close();
    },
  };
}

/** Unpacks Debian's package into the cache that all labs share. */
async function pebbleProgram(): Promise<string> {
  const cwd = join(CACHE, "pebble");
  const path = join(cwd, "usr/bin/pebble");
  if (existsSync(path)) return path;
  mkdirSync(cwd, { recursive: true });
  await runOrThrow(["apt-get", "-qq", "download", "pebble"], { cwd });
  await runOrThrow(["dpkg-deb", "--extract", readdirSync(cwd).find((name) => name.endsWith(".deb")) ?? "", "."], {
    cwd,
  });
  return path;
}
