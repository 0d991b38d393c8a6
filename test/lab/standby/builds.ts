// Makes further builds of davit for the tests of upgrades, and reads which build a lab host runs.

import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { BINARY } from "../harness/cluster.ts";
import { MEMBERS, type PairCluster } from "../harness/pair-cluster.ts";

export type Build = { readonly path: string; readonly sha256: string };

/** Returns today's binary with a few more bytes at its end. davit tells builds apart by their hash. */
export function makeBuild(folder: string, name: string): Build {
  const content = Buffer.concat([readFileSync(BINARY), Buffer.from(name)]);
  const path = join(folder, name);
  writeFileSync(path, content, { mode: 0o755 });
  return { path, sha256: createHash("sha256").update(content).digest("hex") };
}

/** Returns the different hashes of the running coordinators and of the agents' binaries. */
export async function buildsInUse({ lab, nodes }: PairCluster): Promise<readonly string[]> {
  const outputs = await Promise.all([
    ...MEMBERS.map((host) => lab.on(host, "sha256sum /proc/$(systemctl show --value -p MainPID davit)/exe")),
    ...nodes.map((host) => lab.on(host, `sha256sum ${AGENT_BINARY}`)),
  ]);
  return [...new Set(outputs.map((output) => output.slice(0, 64)))];
}
