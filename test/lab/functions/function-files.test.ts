// Tests a function's files and data on real hosts: a large folder that the code reads and that is served, and an SQLite
// file that survives an update.

import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, sharedCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";

const PORT = 8_093;
const SOURCE = `import { Database } from "bun:sqlite";
const db = new Database("data/notes.db");
db.run("create table if not exists hits (at)");
  export default { async fetch(request) {
  if (request.headers.get("user-agent") !== "davit-update-check") db.run("insert into hits values (1)");
  const page = await Bun.file(new URL("./page.txt", import.meta.url)).text();
  return new Response(page + " " + db.query("select count(*) n from hits").get().n);
} };`;

const lab = testLab();
const cwd = mkdtempSync(join(tmpdir(), "davit-function-files-"));
let cluster: Cluster;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
});
afterAll(async () => {
  rmSync(cwd, { recursive: true });
  await cluster.down();
});

function get(path: string): Promise<Response> {
  return fetch(`http://${lab.ip("n1")}:${PORT}${path}`, { keepalive: false });
}

test("a function serves large assets, reads a file beside its source, and keeps its SQLite data through an update", async () => {
  const film = randomBytes(3_000_000);
  for (const folder of ["src", "public"]) mkdirSync(join(cwd, folder));
  for (const [path, contents] of Object.entries({
    "src/notes.ts": SOURCE,
    "public/film.bin": film,
    "public/.env": "A=1",
  }))
    writeFileSync(join(cwd, path), contents);
  const flags = ["--assets", "public", "--data", "--publish", String(PORT)];
  for (const [index, page] of ["one", "two"].entries()) {
    writeFileSync(join(cwd, "src/page.txt"), page);
    await cluster.coordinator.must(["function", "deploy", "src/notes.ts", ...flags], { cwd });
    expect(await (await get("/.env")).text()).toBe(`${page} ${index + 1}`);
    expect(film.equals(await (await get("/film.bin")).bytes())).toBe(true);
  }
  await cluster.coordinator.must(["stack", "rm", "fn-notes", "--volumes", "--yes"]);
});
