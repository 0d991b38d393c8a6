// Loads a stack twice in a fresh process and prints both durations in milliseconds, for bench/services/compose.ts. With
// `library` it times only the YAML library on the same files. Usage: `bun bench/harness/compose-run.ts DIRECTORY SERVICES
// [library]`

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { parseAllDocuments } from "yaml";
import { hashBytes, readDiskFile } from "#compose-disk/read-file.ts";
import { loadStack } from "#compose/load.ts";
import { createNextRunCalculator } from "#system/calendar.ts";

const [directory = ".", services = "0", only] = process.argv.slice(2);

function load(): void {
  const path = join(directory, "compose.yaml");
  const { stack, problems } = loadStack({
    files: [{ name: "compose.yaml", path, text: readFileSync(path, "utf8") }],
    directory,
    variables: { values: {}, origins: {} },
    profiles: [],
    read: readDiskFile,
    hash: hashBytes,
    nextRunTime: createNextRunCalculator(),
  });
  if (stack?.services.length !== Number(services)) throw new Error(JSON.stringify(problems.slice(0, 3)));
}

function parse(): void {
  for (const name of readdirSync(directory)) parseAllDocuments(readFileSync(join(directory, name), "utf8"));
}

function measureMs(run: () => void): number {
  const from = performance.now();
  run();
  return performance.now() - from;
}

const measured = only === "library" ? { library: measureMs(parse) } : { load: measureMs(load), again: measureMs(load) };
console.log(JSON.stringify(measured));
