// Writes the projects of an owner with every kind of local data, keeps writing to them, and checks what has come back.
// The Compose files have no setting for backups.

import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect } from "vitest";

export const SECRET = "only in the cluster";

const SHOP = `import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
const sql = new Bun.SQL("postgres://postgres@db:5432/app"); export default {
  async fetch(request) {
    const id = new URL(request.url).searchParams.get("id");
    if (id === null) {
      const rows = (await sql\`SELECT id FROM orders\`).map((row) => row.id);
      return Response.json({ rows, files: readdirSync("/uploads").map(Number) });
    }
    writeFileSync("/uploads/" + id, crypto.getRandomValues(new Uint8Array(2000)));
    await sql\`INSERT INTO orders VALUES (\${Number(id)})\`;
    return new Response("saved");
  },
};`;

const sqliteProgram = (database: string, folder?: string) => `import { Database } from "bun:sqlite";
import { readdirSync, writeFileSync } from "node:fs";
const db = new Database(${JSON.stringify(database)});
const folder = ${JSON.stringify(folder)};
db.run("PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS pages (id INTEGER)"); export default {
  fetch(request) {
    const id = new URL(request.url).searchParams.get("id");
    if (id === null) {
      const rows = db.query("SELECT id FROM pages").values().flat();
      return Response.json({ rows, files: folder ? readdirSync(folder).map(Number) : rows });
    }
    if (folder) writeFileSync(folder + "/" + id, "picture");
    db.run("INSERT INTO pages VALUES (?)", [Number(id)]);
    return new Response("saved");
  },
};`;

const COUNTER = `#!/bin/sh
echo "Content-Type: application/json"; echo
if [ -n "$QUERY_STRING" ]; then echo ",\${QUERY_STRING#id=}" >>/state/log; exit; fi
rows="[0$(cat /state/log)]"
echo "{\\"rows\\": $rows, \\"files\\": $rows, \\"secret\\": \\"$(cat /run/secrets/token)\\"}"
`;

/** Writes the folders shop, wiki and notes. */
export function writeProjects(home: string, images: { readonly postgres: string; readonly web: string }): void {
  const on = (node: string) => ({ placement: { constraints: [`node.hostname == ${node}`] } });
  const psql = "psql -h db -U postgres app";
  const shop = {
    services: {
      db: {
        image: images.postgres,
        environment: { POSTGRES_DB: "app", POSTGRES_PASSWORD: "unused" },
        volumes: ["data:/var/lib/postgresql/data"],
        healthcheck: { test: "psql -h 127.0.0.1 -U postgres -l", interval: "1s", start_period: "1m" },
        deploy: on("n2"),
      },
      migrate: {
        image: images.postgres,
        command: ["/bin/sh", "-c", `${psql} -c 'CREATE TABLE IF NOT EXISTS orders (id integer)'`],
        restart: "no",
        depends_on: { db: { condition: "service_healthy" } },
      },
      app: {
        "x-davit": { function: "./shop.ts" },
        user: "root",
        volumes: ["uploads:/uploads"],
        ports: ["8001:8080"],
        depends_on: { migrate: { condition: "service_completed_successfully" } },
        deploy: on("n3"),
      },
      front: { image: images.web, ports: ["8000:8080"] },
    },
    volumes: { data: {}, uploads: {} },
  };
  const wiki = {
    services: {
      pages: {
        "x-davit": { function: "./wiki.ts" },
        user: "root",
        volumes: ["./data:/db", "/srv/media:/media"],
        ports: ["8002:8080"],
      },
      counter: { build: "./counter", secrets: ["token"], ports: ["8003:8080"] },
    },
    secrets: { token: { file: "./token.txt" } },
  };
  const files = {
    "shop/compose.yaml": JSON.stringify(shop),
    "shop/shop.ts": SHOP,
    "wiki/compose.yaml": JSON.stringify(wiki),
    "wiki/wiki.ts": sqliteProgram("/db/wiki.db", "/media"),
    "wiki/data/README": "The wiki keeps its database here.",
    "wiki/token.txt": SECRET,
    "wiki/counter/count": COUNTER,
    "wiki/counter/Dockerfile": `FROM ${images.web}\nCOPY count /www/cgi-bin/count\nRUN busybox chmod +x /www/cgi-bin/count\nVOLUME /state\n`,
    "notes/notes.ts": sqliteProgram("data/notes.db"),
  };
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(home, path)), { recursive: true });
    writeFileSync(join(home, path), text);
  }
}

const URLS = {
  shop: "http://HOST:8001/",
  wiki: "http://HOST:8002/",
  counter: "http://HOST:8003/cgi-bin/count",
  notes: "https://HOST/",
};
type Application = keyof typeof URLS;
const APPLICATIONS = Object.keys(URLS) as readonly Application[];

export type Writes = Readonly<Record<Application, readonly number[]>>;

function call(address: string, application: Application, query = ""): Promise<Response> {
  return fetch(`${URLS[application].replace("HOST", address)}${query}`, {
    headers: { host: "notes.test" },
    tls: { rejectUnauthorized: false, serverName: "notes.test" },
    signal: AbortSignal.timeout(60_000),
    keepalive: false,
  });
}

let nextId = 1;

/** Writes to all applications, one request after the other for each, until `stop`. */
export function startWriters(address: string) {
  const acknowledged = Object.fromEntries(APPLICATIONS.map((name) => [name, [] as number[]])) as Record<
    Application,
    number[]
  >;
  const state = { isStopped: false, failures: [] as string[] };
  const loops = APPLICATIONS.map(async (application) => {
    while (!state.isStopped) {
      const id = nextId++;
      const answer = await call(address, application, `?id=${id}`).then(
        async (response) => (response.ok ? (await response.text(), undefined) : `status ${response.status}`),
        String,
      );
      if (answer === undefined) acknowledged[application].push(id);
      else state.failures.push(`${application}: ${answer}`);
      await Bun.sleep(50);
    }
  });
  return {
    soFar: (): Writes => structuredClone(acknowledged),
    /** Returns the requests that have failed. */
    stop: async () => {
      state.isStopped = true;
      await Promise.all(loops);
      return state.failures;
    },
  };
}

/** Each write is there, and each row has its file. At one moment, only the file of one request can lack its row. */
export async function expectData(address: string, writes: Writes, earlierOrphans = 0): Promise<void> {
  for (const application of APPLICATIONS) {
    const answer = await call(address, application);
    const { rows, files, secret } = (await answer.json()) as { rows: number[]; files: number[]; secret?: string };
    expect(writes[application].length, application).toBeGreaterThan(0);
    expect(
      writes[application].filter((id) => !rows.includes(id)),
      `writes to ${application}`,
    ).toEqual([]);
    expect(
      rows.filter((id) => !files.includes(id)),
      `rows of ${application} without a file`,
    ).toEqual([]);
    expect(files.length - rows.length, `files of ${application} without a row`).toBeLessThanOrEqual(1 + earlierOrphans);
    if (application === "counter") expect(secret).toBe(SECRET);
  }
}
