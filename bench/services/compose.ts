// Measures how long it takes to load 500 services from Compose files with anchors, merges, includes and extends. Each
// run uses a fresh process, as a CLI command does. The baseline is the YAML library alone on the same files.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runOrThrow } from "#test/lab/harness/run-command.ts";
import { median, type Row } from "../harness/statistics.ts";

const SERVICES = 500;
const FILES = 10;
const LIMIT_MS = 150;

/** Writes the Compose files. `compose.yaml` is the entry point. */
function writeFiles(directory: string): void {
  const names = Array.from({ length: FILES }, (_, at) => `part-${at}.yaml`);
  writeFileSync(join(directory, "base.yaml"), BASE);
  writeFileSync(join(directory, ".env"), "TAG=v7\n");
  writeFileSync(
    join(directory, "compose.yaml"),
    `name: big\ninclude:\n${names.map((name) => `  - ${name}\n`).join("")}services:\n  front: {image: front}\n`,
  );
  for (const [at, name] of names.entries()) writeFileSync(join(directory, name), renderIncludedFile(at));
}

const BASE = `services:
  common:
    restart: always
    stop_grace_period: 20s
    logging: {driver: json-file, options: {max-size: 10m}}
    deploy: {update_config: {order: start-first, parallelism: 2}}
`;

function renderIncludedFile(file: number): string {
  const services = Array.from({ length: SERVICES / FILES - (file === 0 ? 1 : 0) }, (_, at) => {
    const number = file * 100 + at;
    return `  svc${number}:
    <<: *service
    extends: {file: base.yaml, service: common}
    image: app-${number}:\${TAG:-v1}
    ports: ["${20_000 + number}:80"]
    environment:
      <<: *env
      NUMBER: "${number}"
`;
  });
  return `x-env: &env {LANG: C, LEVEL: "\${LEVEL:-info}"}
x-service: &service
  volumes: ["data-${file}:/data"]
  deploy:
    replicas: 2
    resources: {limits: {cpus: "0.5", memory: 64M}}
services:
${services.join("")}volumes:
  data-${file}:
`;
}

type Timings = Readonly<Record<"load" | "again" | "library", number>>;

/** Returns the result rows. Needs no lab hosts. */
export async function measureCompose(runs: number): Promise<readonly Row[]> {
  const directory = mkdtempSync(join(tmpdir(), "davit-bench-compose-"));
  const script = join(import.meta.dirname, "../harness/compose-run.ts");
  const run = async (...more: readonly string[]): Promise<Partial<Timings>> =>
    JSON.parse(await runOrThrow([process.execPath, script, directory, String(SERVICES), ...more])) as Partial<Timings>;
  try {
    writeFiles(directory);
    const all: Partial<Timings>[] = [];
    for (let at = 0; at < runs; at++) all.push({ ...(await run()), ...(await run("library")) });
    const of = (key: keyof Timings): number => median(all.map((one) => one[key] ?? Number.NaN));
    return [
      {
        what: `load ${SERVICES} services from ${FILES + 2} Compose files`,
        davit: `${of("again").toFixed(0)} ms (first in a new process: ${of("load").toFixed(0)} ms)`,
        floor: `the YAML library alone, first: ${of("library").toFixed(0)} ms`,
        target: `≤ ${LIMIT_MS} ms`,
        holds: of("again") <= LIMIT_MS,
      },
    ];
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
