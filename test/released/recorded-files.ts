// Provides the parts of a recorded release that record.ts and the tests share: secret values and image layers.

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";

/** `db_password` comes from a file of the project, `smtp_password` from davit secret create. */
export const SECRETS = { db_password: "correct horse\n", smtp_password: "battery staple" } as const;

/** Puts the recorded layers of a release's folder into a data directory. Version 0.1.0 has none. */
export function writeBlobs(folder: string, dataDir: string): void {
  const path = join(folder, "blobs.json.gz");
  if (!existsSync(path)) return;
  const blobs = JSON.parse(gunzipSync(readFileSync(path)).toString()) as Readonly<Record<string, string>>;
  mkdirSync(join(dataDir, "images"));
  for (const [name, content] of Object.entries(blobs))
    writeFileSync(join(dataDir, "images", name), Buffer.from(content, "base64"));
}
