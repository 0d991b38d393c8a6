// Describes three applications whose second version leaves data that the first cannot use. Each stores numbered writes.
// Their Compose files have no setting for backups.

import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { expect } from "vitest";
import { waitUntil } from "../harness/cluster.ts";
import type { ProjectFolder } from "../harness/project-folder.ts";

/** The ingress holds a request for 60 s. */
const REQUEST_TIMEOUT_MS = 70_000;

export type Version = 1 | 2;
/** A write is a row and a file. An application without files lists its rows twice. */
export type Content = { readonly rows: readonly number[]; readonly files: readonly number[] };
/** Prints the numbers in a copy of some data, which a container of this kind of image has at `path`. */
export type Reader = { readonly image: string; readonly path: string; readonly script: string };

export type Site = {
  /** The kinds of images that it needs, in test/lab/apps/images.ts. */
  readonly images: readonly string[];
  /** Is repeated after the first deployment, until it succeeds. */
  readonly install?: (project: ProjectFolder) => Promise<unknown>;
  readonly writeProject: (project: ProjectFolder, version: Version) => void;
  /** Rejects unless the write is acknowledged. */
  readonly write: (project: ProjectFolder, id: number) => Promise<unknown>;
  readonly read: (project: ProjectFolder) => Promise<Content & { readonly version: number }>;
};

export type Application = Site & {
  /** The exit code of a deployment of version 2. */
  readonly updateExitCode: number;
  /** Waits until version 2 has done its damage. */
  readonly untilDamaged: (project: ProjectFolder) => Promise<void>;
  /** `files` reads the volume `uploads`, and `rows` any other data. */
  readonly readers: { readonly rows: Reader; readonly files?: Reader };
};

export const imageOf = ({ cluster }: ProjectFolder, tag: string): string => `${cluster.lab.registry}/apps:${tag}`;
export const on = (node: string) => ({ placement: { constraints: [`node.hostname == ${node}`] } });
export const routeOf = ({ name }: ProjectFolder, port: number) => [{ host: `${name}.test`, port }];

export async function get({ cluster, name }: ProjectFolder, query = "", form?: URLSearchParams): Promise<string> {
  const response = await fetch(`https://${cluster.lab.ip("n1")}/${query}`, {
    headers: { host: `${name}.test` },
    tls: { rejectUnauthorized: false, serverName: `${name}.test` },
    signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    keepalive: false,
    ...(form && { method: "POST", body: form }),
  });
  const body = await response.text();
  if (!response.ok) throw new Error(`${name} answers with status ${response.status}: ${body.slice(0, 200)}`);
  return body;
}

export const OVER_HTTP: Pick<Application, "write" | "read"> = {
  write: (project, id) => get(project, `?id=${id}`),
  read: async (project) => JSON.parse(await get(project)) as Content & { version: number },
};

type NotesOptions = {
  readonly node?: string;
  /** A folder of the host, instead of a volume. */
  readonly hostFolder?: string;
  /** Adds the service `files`, with a volume on n2. */
  readonly hasFiles?: boolean;
  /** The UDP address to which tasks report. */
  readonly witness?: string;
};

const SQLITE_READER: Reader = {
  image: "python-1",
  path: "/data",
  script: `python3 -c "import sqlite3; print(*(id for id, in sqlite3.connect('/data/notes.db').execute('SELECT id FROM notes')))"`,
};

/** SQLite. Version 2 is healthy, and deletes rows. */
export function notes({ node = "n1", hostFolder, hasFiles = false, witness = "" }: NotesOptions = {}): Application {
  const command = ["python3", "-c", readFileSync(join(import.meta.dirname, "notes.py"), "utf8")];
  return {
    ...OVER_HTTP,
    images: ["python"],
    updateExitCode: 0,
    writeProject(project, version) {
      const common = { image: imageOf(project, `python-${version}`), command, expose: [8000] };
      const files = { ...common, environment: { WITNESS: witness }, volumes: ["uploads:/data"], deploy: on("n2") };
      const web = {
        ...common,
        environment: { WITNESS: witness, FILES: hasFiles ? "http://files:8000" : "" },
        volumes: [`${hostFolder ?? "data"}:/data`],
        ...(hasFiles && { depends_on: ["files"] }),
        deploy: on(node),
        "x-davit": { ingress: routeOf(project, 8000) },
      };
      project.write("compose.yaml", {
        services: { web, ...(hasFiles && { files }) },
        volumes: { ...(hostFolder === undefined && { data: {} }), ...(hasFiles && { uploads: {} }) },
      });
    },
    async untilDamaged(project) {
      const { version, rows } = await OVER_HTTP.read(project);
      expect([version, rows.filter((id) => id < 10)]).toEqual([2, []]);
    },
    readers: { rows: SQLITE_READER, ...(hasFiles && { files: SQLITE_READER }) },
  };
}

const shopProgram = (version: Version) => `import { readdirSync, writeFileSync } from "node:fs";
const sql = new Bun.SQL("postgres://postgres@db:5432/app"); export default {
  async fetch(request) {
    const id = new URL(request.url).searchParams.get("id");
    if (id === null) {
      const rows = (await sql.unsafe("SELECT ${version === 1 ? "id" : "number"} FROM orders").values()).flat();
      return Response.json({ version: ${version}, rows, files: readdirSync("/uploads").map(Number) });
    }
    writeFileSync("/uploads/" + id, "picture");
    await sql\`INSERT INTO orders VALUES (\${Number(id)})\`;
    return new Response("saved");
  },
};`;

const PSQL = "psql -h db -U postgres app -c";
/** `$$` is Compose's escape for `$`. After the second migration the old code can still write, but not read. */
const MIGRATION = `set -e
${PSQL} 'CREATE TABLE IF NOT EXISTS orders (id integer)'
[ "$$VER" = 2 ] || exit 0
rm -f /uploads/?
${PSQL} 'ALTER TABLE orders RENAME id TO number'
${PSQL} 'ALTER TABLE orders ADD total integer NOT NULL'`;

/** PostgreSQL on n1, and uploads on n2. The migration of version 2 fails halfway. `database` changes keys of `db`. */
export function shop(database: { readonly image?: string; readonly volumes?: readonly string[] } = {}): Application {
  return {
    ...OVER_HTTP,
    images: ["postgres15"],
    updateExitCode: 6,
    writeProject(project, version) {
      const db = {
        image: imageOf(project, "postgres15-1"),
        environment: { POSTGRES_DB: "app" },
        volumes: ["data:/var/lib/postgresql/data"],
        healthcheck: { test: "pg_isready -h 127.0.0.1 -U postgres", interval: "1s", start_period: "1m" },
        deploy: on("n1"),
        ...database,
      };
      const migrate = {
        image: imageOf(project, `postgres15-${version}`),
        command: ["sh", "-c", MIGRATION],
        restart: "no",
        volumes: ["uploads:/uploads"],
        depends_on: { db: { condition: "service_healthy" } },
        deploy: on("n2"),
      };
      const web = {
        "x-davit": { function: "./shop.ts", ingress: routeOf(project, 8080) },
        user: "root",
        volumes: ["uploads:/uploads"],
        depends_on: { migrate: { condition: "service_completed_successfully" } },
        deploy: on("n2"),
      };
      const volumes = Object.fromEntries([...db.volumes, ...web.volumes].map((mount) => [mount.split(":")[0], {}]));
      project.write("shop.ts", shopProgram(version));
      project.write("compose.yaml", { services: { db, migrate, web }, volumes });
    },
    async untilDamaged(project) {
      expect(await project.must(`davit exec db ${PSQL} 'TABLE orders LIMIT 0'`)).toContain("number");
    },
    readers: {
      rows: {
        image: "postgres15-1",
        path: "/var/lib/postgresql/data",
        script: `docker-entrypoint.sh postgres >&2 &
          for _ in $(seq 300); do pg_isready -q -U postgres && break; sleep 0.2; done
          psql -U postgres -Atc 'TABLE orders' app`,
      },
      files: { image: "postgres15-1", path: "/uploads", script: "ls /uploads" },
    },
  };
}

/** Returns the first line of the answer. Each command has its own connection, and is never repeated. */
function askRedis({ cluster }: ProjectFolder, port: number, command: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, cluster.lab.ip("n1"), () => socket.write(`${command}\r\n`));
    const timer = setTimeout(() => socket.destroy(new Error("no answer")), REQUEST_TIMEOUT_MS);
    socket.once("data", (answer) => {
      resolve(answer.toString().trim());
      socket.destroy();
    });
    socket.on("error", reject).on("close", () => {
      clearTimeout(timer);
      reject(new Error("the connection was closed"));
    });
  });
}

/** Redis 7.0, whose version 2 is Valkey. Without `hasVolume`, the data is only in the image's VOLUME. */
export function cache(port: number, hasVolume: boolean): Application {
  const server = "redis-server --protected-mode no --dir /data --appendonly yes --appendfsync always";
  return {
    images: ["redis", "valkey"],
    updateExitCode: 0,
    writeProject(project, version) {
      const kv = {
        image: imageOf(project, version === 1 ? "redis-1" : "valkey-1"),
        command: server,
        ports: [`${port}:6379`],
        volumes: hasVolume ? ["data:/data"] : [],
      };
      project.write("compose.yaml", { services: { kv }, volumes: hasVolume ? { data: {} } : {} });
    },
    write: async (project, id) => expect(await askRedis(project, port, `SADD ids ${id}`)).toBe(":1"),
    async read(project) {
      const rows = numbersIn(await project.must("davit exec kv redis-cli -e SMEMBERS ids"));
      const version = (await askRedis(project, port, "INFO server")).includes("valkey") ? 2 : 1;
      return { version, rows, files: rows };
    },
    // Valkey appends to the files of Redis, and uses its own format when it rewrites them, as it does from time to time.
    async untilDamaged(project) {
      await askRedis(project, port, "BGREWRITEAOF");
      await waitUntil("the files have Valkey's format", 60_000, async () => {
        const { stdout } = await project.run("davit exec kv sh -c 'head -qc 6 /data/appendonlydir/*.base.rdb'");
        return stdout === "VALKEY";
      });
    },
    readers: {
      rows: {
        image: "valkey-1",
        path: "/data",
        script: `${server} >&2 &
          for _ in $(seq 300); do redis-cli -e DBSIZE >&2 && break; sleep 0.2; done
          redis-cli -e SMEMBERS ids`,
      },
    },
  };
}

export function numbersIn(text: string): readonly number[] {
  return (text.match(/\S+/g) ?? []).map(Number);
}
