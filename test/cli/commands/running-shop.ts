// Defines test fixtures for CLI commands: a test API server that runs the stack shop, and a folder with a Compose file.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness, type HarnessOptions } from "../harness.ts";

const SHOP = stackOf("shop", [
  serviceOf("shop", "web"),
  serviceOf("shop", "store", { replicas: 1, volume: "shop_data" }),
]);

/** Starts a cluster in which the stack "shop" runs on n1. */
export async function shop(options: HarnessOptions = {}): Promise<Serving & { readonly cli: Harness }> {
  const serving = await serve();
  serving.backend.model.node("n1");
  await deploy(serving.client, SHOP);
  serving.backend.run(20_000);
  return { ...serving, cli: new Harness({ client: serving.client, nowMs: serving.backend.nowMs(), ...options }) };
}

export function folderWith(compose: string): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-cli-"));
  writeFileSync(join(folder, "compose.yaml"), compose);
  return folder;
}
