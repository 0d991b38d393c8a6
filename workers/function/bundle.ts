// Unpacks and loads the code bundle of a serverless function. Bundles are compressed because the coordinator keeps ten
// versions of each bundle in memory.

import { mkdtempSync, readdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { BUNDLE_MAIN, COMPRESSED_SUFFIX, LOADED_EXPORTS } from "#core/model/functions/function.ts";

export type CallContext = {
  readonly waitUntil: (promise: unknown) => void;
  readonly passThroughOnException: () => void;
};
export type ScheduledEvent = { readonly scheduledTime: number; readonly cron: string };

export type FetchHandler = (request: Request, env: object, context: CallContext) => unknown;

/** The handlers of a program that answers a Request with a Response. All but `scheduled` are options of Bun.serve. */
export type Handlers = {
  readonly fetch?: FetchHandler | undefined;
  readonly scheduled?: ((event: ScheduledEvent, env: object, context: CallContext) => unknown) | undefined;
  readonly websocket?: Bun.WebSocketHandler<unknown> | undefined;
  readonly routes?: Readonly<Record<string, unknown>> | undefined;
  readonly error?: ((error: unknown) => unknown) | undefined;
};

export type ModuleExports = Readonly<Record<string, unknown>>;

/** Decompresses the bundle's files into a new temporary folder and returns its path. */
export function unpackBundle(bundleFolder: string): string {
  const folder = realpathSync(mkdtempSync(`${process.env["TMPDIR"] ?? "/tmp"}/function-`));
  for (const name of readdirSync(bundleFolder).filter((fileName) => fileName.endsWith(COMPRESSED_SUFFIX)))
    writeFileSync(
      `${folder}/${name.slice(0, -COMPRESSED_SUFFIX.length)}`,
      Bun.zstdDecompressSync(readFileSync(`${bundleFolder}/${name}`)),
    );
  return folder;
}

/** Imports the bundle, which runs the top level of the user's code. */
export async function loadBundle(folder: string): Promise<ModuleExports> {
  const path = [folder, BUNDLE_MAIN].join("/");
  const exports = (await import(path)) as ModuleExports;
  return (exports[LOADED_EXPORTS] as ModuleExports | undefined) ?? exports;
}
