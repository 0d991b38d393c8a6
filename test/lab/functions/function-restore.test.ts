// Tests on a real host that the restore of a function's SQLite file is complete before any task gets the data.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";

const PORTS = { notes: 8_082, admin: 8_083 } as const;
const COMPOSE_FILE = `services:
  notes: {ports: ["${PORTS.notes}:8080"], x-davit: {function: {file: ./notes.ts, data: data}}}
  admin: {ports: ["${PORTS.admin}:8080"], volumes: ["data:/shared"], x-davit: {function: ./admin.ts}}
volumes:
  data: {x-davit: {backup: {repository: "n1:/srv/backups"}}}`;

const lab = testLab();
const cwd = mkdtempSync(join(tmpdir(), "davit-function-restore-"));
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
});
afterAll(async () => {
  rmSync(cwd, { recursive: true });
  await cluster.down();
});

/** Returns a function that adds the request's path as a row, and answers with all rows. */
function source(database: string): string {
  return `import { Database } from "bun:sqlite";
    const db = new Database("${database}");
    db.run("pragma busy_timeout = 10000; pragma journal_mode = WAL; create table if not exists notes (text)");
    export default { fetch(request) {
      const text = new URL(request.url).pathname.slice(1);
      if (text !== "") db.run("insert into notes values (?)", [text]);
      return new Response(db.query("select group_concat(text) texts from notes").get().texts);
    } };`;
}

async function add(service: keyof typeof PORTS, text: string): Promise<string> {
  return await (await fetch(`http://${lab.ip("n1")}:${PORTS[service]}/${text}`, { keepalive: false })).text();
}

test("a function that starts long after a restore keeps the rows that another service has written since", async () => {
  const { coordinator } = cluster;
  writeFileSync(join(cwd, "compose.yaml"), COMPOSE_FILE);
  writeFileSync(join(cwd, "notes.ts"), source("data/notes.db"));
  writeFileSync(join(cwd, "admin.ts"), source("/shared/notes.db"));
  await coordinator.must(["deploy", "--name", "two"], { cwd });
  await add("notes", "saved");
  await coordinator.must(["volume", "backup", "two_data"]);
  expect(await add("notes", "replaced")).toBe("saved,replaced");

  await coordinator.must(["service", "scale", "two_notes=0"]);
  await coordinator.must(["volume", "restore", "two_data", "--yes"]);
  expect(await add("admin", "later")).toBe("saved,later");
  await coordinator.must(["service", "scale", "two_notes=1"]);
  expect(await add("notes", "last")).toBe("saved,later,last");
}, 900_000);
