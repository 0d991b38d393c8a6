// Measures how long the deployment of one edited line takes, and when the site has the line, for three services from
// one large image. The baseline is Docker Compose on the developer's machine, plus one `docker save`.

import { randomFillSync } from "node:crypto";
import { waitUntil } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { formatWithRange, median, type Row, seconds } from "../harness/statistics.ts";
import { openWorkstation, type Workstation } from "../harness/workstation.ts";

const MAX_RATIO = 1.2;
const FILE_COUNT = 5_000;
const FILE_BYTES = 100_000;
const POLL_MS = 100;
const DAVIT = "davit deploy --build --no-wait-monitor";
/** With another path of the socket, davit saves the whole image, as it does with Docker Desktop. */
const DAVIT_WITH_SAVE = `DOCKER_HOST=unix:///run/./docker.sock ${DAVIT}`;
const COMPOSE = "docker compose up --build --wait";

const COMPOSE_FILE = `services:
  migrate:
    build: .
    command: cat /www/line.txt
  web:
    build: .
    ports: ["8080:8080"]
    depends_on: { migrate: { condition: service_completed_successfully } }
  worker:
    build: .
    init: true
    command: sleep 100000
    depends_on: { migrate: { condition: service_completed_successfully } }
`;

type Edit = { readonly commandMs: number; readonly servedMs: number };

export async function measureRebuild(lab: Lab, runs: number): Promise<readonly Row[]> {
  await using workstation = await openWorkstation(lab);
  writeProject(lab, workstation);
  const classic = await measureEdits(lab, workstation, "classic image store", runs);
  await switchToContainerd(lab, workstation);
  return [...classic, ...(await measureEdits(lab, workstation, "containerd's image store", runs))];
}

async function switchToContainerd(lab: Lab, { host, time }: Workstation): Promise<void> {
  await time("docker compose down");
  const file = Bun.file(lab.pathOf(host, "/etc/docker/daemon.json"));
  const settings = ((await file.exists()) ? await file.json() : {}) as object;
  await file.write(
    JSON.stringify({ ...settings, "storage-driver": undefined, features: { "containerd-snapshotter": true } }),
  );
  await time("systemctl restart docker");
  if (!(await lab.on(host, "docker info")).includes("io.containerd.snapshotter"))
    throw new Error(`${host} does not use containerd's image store`);
}

async function measureEdits(lab: Lab, workstation: Workstation, store: string, runs: number): Promise<readonly Row[]> {
  let edits = 0;
  const editAndRun = async (command: string, host: string): Promise<Edit> => {
    const line = `edit ${++edits} with ${store}`;
    workstation.write("line.txt", line);
    const url = `http://${lab.ip(host)}:8080/line.txt`;
    const ended = new AbortController();
    const [commandMs, servedMs] = await Promise.all([
      workstation.time(command).finally(() => ended.abort()),
      timeUntilServed(url, line, ended.signal),
    ]);
    const served = await (await fetch(url)).text();
    if (served !== line) throw new Error(`after ${command}, the site has '${served}' instead of '${line}'`);
    return { commandMs, servedMs };
  };
  await editAndRun(COMPOSE, workstation.host);
  await editAndRun(DAVIT, "n1");
  const [ours, withSave, compose, save]: [Edit[], Edit[], number[], number[]] = [[], [], [], []];
  for (let run = 0; run < runs; run++) {
    compose.push((await editAndRun(COMPOSE, workstation.host)).commandMs);
    save.push(await workstation.time("docker save notes-web >/dev/null"));
    ours.push(await editAndRun(DAVIT, "n1"));
    withSave.push(await editAndRun(DAVIT_WITH_SAVE, "n1"));
  }
  const rowOf = (what: string, measured: readonly Edit[]): Row => {
    const times = measured.map(({ commandMs }) => commandMs);
    const served = seconds(median(measured.map(({ servedMs }) => servedMs)));
    const ratio = median(times) / (median(compose) + median(save));
    return {
      what,
      davit: `${formatWithRange(times)} (× ${ratio.toFixed(2)}); the site has it after ${served}`,
      floor: `Compose ${seconds(median(compose))}, docker save ${seconds(median(save))}`,
      target: `≤ ${MAX_RATIO} × both`,
      holds: ratio <= MAX_RATIO,
    };
  };
  return [rowOf(`deploy an edited line, ${store}`, ours), rowOf("the same through docker save", withSave)];
}

/** Ends at the latest with the signal. A request fails while the site is not there yet, and is then repeated. */
function timeUntilServed(url: string, line: string, signal: AbortSignal): Promise<number> {
  const read = async (): Promise<string> => (await fetch(url, { signal, keepalive: false })).text();
  const isOver = async (): Promise<boolean> => signal.aborted || (await read().catch(() => undefined)) === line;
  return waitUntil(`the site has '${line}'`, Number.POSITIVE_INFINITY, isOver, POLL_MS);
}

/** Half of each library is random, so that the image compresses about as well as real ones. */
function writeProject(lab: Lab, { write }: Workstation): void {
  write("compose.yaml", COMPOSE_FILE);
  write("Dockerfile", `FROM ${lab.registry}/web:v1\nCOPY libraries /libraries\nCOPY line.txt /www/\nEXPOSE 8080\n`);
  for (let file = 0; file < FILE_COUNT; file++)
    write(`libraries/${file % 100}/${file}`, randomFillSync(new Uint8Array(FILE_BYTES), 0, FILE_BYTES / 2));
}
