// Opens the SQLite store in scratch folders, which are removed when the test ends.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import type { Store } from "#ports/store.ts";
import { MIGRATIONS } from "#store/migrations.ts";
import { openStore } from "#store/open.ts";

export const VERSIONS = MIGRATIONS.map(({ version }) => version);

export function newDir(): string {
  const dir = mkdtempSync(join(tmpdir(), "davit-store-"));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  return dir;
}

export async function open(dataDir: string): Promise<Store> {
  const { store } = await openStore({ dataDir, clock: { nowMs: () => 1 } });
  return store;
}
