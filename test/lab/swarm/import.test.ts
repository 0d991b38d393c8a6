// Moves a real Swarm with three stacks, secrets and a database to davit, with the commands of docs/from-swarm.md as they
// are printed. The Swarm runs on n1 and n2. It first moves to the new host n3, and then to davit on its own hosts.

import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BINARY, cleanLab, waitUntil } from "../harness/cluster.ts";
import { pushOfficialPostgres } from "../harness/images/postgres-image.ts";
import { testLab } from "../harness/lab.ts";
import { runBlock } from "../tutorial/reader-shell.ts";
import { readSteps } from "../tutorial/steps.ts";

const ROOT = join(import.meta.dirname, "../../..");
const [settings, ...steps] = readSteps(readFileSync(join(ROOT, "docs/from-swarm.md"), "utf8"));
const WAIT_MS = 600_000;

const PASSWORD = "pa$$ 'word";
const API_KEY = "first line\nsecond line\n";
const SPECIAL_TEXT = "$HOME ${A:-b} $$ 'q' \"d\" #c: \\n\nnext ü";
const CONFIG = "upstream ${NAME} $host;\n";

const lab = testLab();
const home = mkdtempSync(join(tmpdir(), "davit-reader-"));
const ownValues = (): Readonly<Record<string, string>> => ({
  MANAGER: lab.ip("n1"),
  WORKER: lab.ip("n2"),
  NEW: lab.ip("n3"),
  BINARY,
});

function stackFiles(web: string, postgres: string): Readonly<Record<string, object>> {
  const publicNetwork = { public: { external: true } };
  const apiKey = { api_key: { external: true } };
  return {
    shop: {
      services: {
        web: {
          image: web,
          environment: { SPECIAL: SPECIAL_TEXT.replaceAll("$", "$$$$"), SLOT: "{{.Task.Slot}}" },
          networks: ["public", "back"],
          secrets: ["api_key"],
          deploy: { labels: { team: "shop" }, update_config: { order: "start-first" } },
        },
        db: {
          image: postgres,
          command: ["sh", "-c", 'export POSTGRES_PASSWORD="$$(cat /run/secrets/db_password)"; exec sh -e /start'],
          environment: { POSTGRES_DB: "shop" },
          networks: ["back"],
          secrets: ["db_password"],
          volumes: ["data:/var/lib/postgresql/data"],
          deploy: { placement: { constraints: ["node.labels.disk == ssd"] } },
        },
      },
      networks: { ...publicNetwork, back: { internal: true } },
      secrets: { ...apiKey, db_password: { file: "./password" } },
      volumes: { data: {} },
    },
    proxy: {
      services: {
        edge: {
          image: web,
          ports: ["8080:8080"],
          networks: ["public"],
          configs: [{ source: "site", target: "/www/site.conf" }],
          deploy: { placement: { constraints: ["node.role == manager"] } },
        },
      },
      networks: publicNetwork,
      configs: { site: { file: "./site.conf" } },
    },
    monitor: {
      services: {
        agent: { image: web, networks: ["host"], environment: { WEB_PORT: "9100" }, deploy: { mode: "global" } },
      },
      networks: { host: { external: true } },
    },
  };
}

const PSQL = "psql -U postgres -h /var/run/postgresql -At shop -c";

async function startSwarm(files: Readonly<Record<string, object>>): Promise<void> {
  await lab.on("n1", `docker swarm init --advertise-addr ${lab.ip("n1")}`);
  const token = await lab.on("n1", "docker swarm join-token -q worker");
  await lab.on("n2", `docker swarm join --token ${token} ${lab.ip("n1")}:2377`);
  const write = (name: string, text: string): void => writeFileSync(join(lab.rootOf("n1"), "root", name), text);
  write("password", PASSWORD);
  write("api_key", API_KEY);
  write("site.conf", CONFIG);
  await lab.on("n1", "docker node update --label-add disk=ssd n2");
  await lab.on("n1", "docker network create -d overlay public && docker secret create api_key api_key");
  for (const [stack, file] of Object.entries(files)) {
    write(`${stack}.json`, JSON.stringify({ version: "3.8", ...file }));
    await lab.on("n1", `docker stack deploy -c ${stack}.json ${stack}`);
  }
  await waitUntil("all services of the Swarm run", WAIT_MS, async () => {
    const replicas = await lab.on("n1", "docker service ls --format '{{.Replicas}}'");
    return replicas.split("\n").every((text) => /^([12])\/\1$/.test(text));
  });
  const insert = `docker exec $(docker ps -qf name=shop_db) ${PSQL} "CREATE TABLE orders AS SELECT generate_series(1, 1000) id"`;
  await waitUntil("the database has rows", WAIT_MS, async () => (await lab.shell("n2", insert)).exitCode === 0);
}

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(0, "bare");
  await lab.registryUp();
  const postgres = await pushOfficialPostgres(lab);
  await lab.up(3, "ready");
  await startSwarm(stackFiles(`${lab.registry}/web:v1`, postgres));
  for (const folder of [".ssh", "bin"]) mkdirSync(join(home, folder), { mode: 0o700 });
  copyFileSync(lab.identityPath, join(home, ".ssh/id_ed25519"));
  symlinkSync(BINARY, join(home, "bin/davit"));
}, 1_800_000);
afterAll(async () => {
  rmSync(home, { recursive: true, force: true });
  await lab.down();
});

/** The reader knows the database's password, but not the other secret. */
function run(commands: string): ReturnType<typeof runBlock> {
  const env = { ...ownValues(), PATH: `${home}/bin:/usr/sbin:/usr/bin:/sbin:/bin` };
  const answers = { "value of api_key: ": "", "value of shop_db_password: ": PASSWORD };
  return runBlock({ home, cwd: ROOT, env, answers }, commands);
}

async function outputOf(commands: string): Promise<string> {
  const { exitCode, output } = await run(commands);
  expect(exitCode, `${commands}\n${output}`).toBe(0);
  return output;
}

async function follow(...sections: readonly string[]): Promise<void> {
  for (const section of sections) {
    const blocks = steps.filter((step) => step.section === section);
    expect(blocks, section).not.toEqual([]);
    for (const { commands } of blocks) console.log(`--- ${section}\n${commands}---\n${await outputOf(commands)}`);
  }
}

/** Returns the commands that a section tells the reader to take from the report. */
function reportCommandsOf(section: string): readonly string[] {
  return (
    steps
      .findLast((step) => step.section === section)
      ?.commands.trim()
      .split("\n") ?? []
  );
}

async function expectEverythingArrived(host: string): Promise<void> {
  const exec = (service: string, command: string): Promise<string> =>
    outputOf(`davit service exec ${service} -- ${command} </dev/null | cat`);
  const count = `davit service exec shop_db -- ${PSQL} 'SELECT count(*) FROM orders' </dev/null | cat`;
  await waitUntil(
    "the database answers",
    WAIT_MS,
    async () => !/starting up|No such file/.test((await run(count)).output),
  );
  expect(await outputOf(count)).toBe("1000\n");
  expect(await exec("shop_db", "cat /run/secrets/db_password")).toBe(PASSWORD);
  expect(await exec("shop_web", "cat /run/secrets/api_key")).toBe(API_KEY);
  expect(await exec("shop_web", "env")).toContain(`SPECIAL=${SPECIAL_TEXT}\n`);
  expect(await exec("proxy_edge", "wget -qO- http://shop_web:8080/cgi-bin/env")).toContain("SLOT=1");
  expect(await (await fetch(`http://${lab.ip(host)}:8080/site.conf`)).text()).toBe(CONFIG);
  expect(await lab.on(host, "ss -Hltn sport = :9100")).not.toBe("");
  expect(await lab.containers(host, "davit.stack=proxy")).toHaveLength(1);
}

test("the import changes nothing on the Swarm, and its report has the commands that the manual shows", async () => {
  expect(settings?.commands.match(/\w+(?==)/g)).toEqual(Object.keys(ownValues()));
  const versions =
    "for kind in service secret config node; do docker $kind inspect -f '{{.ID}} {{.Version.Index}}' $(docker $kind ls -q); done | sort";
  const before = await lab.on("n1", versions);
  await follow("1. Read the Swarm");
  expect(await lab.on("n1", versions)).toBe(before);
  const report = readFileSync(join(home, "swarm/report.txt"), "utf8");
  const copy = reportCommandsOf("On new hosts").at(-1)?.replace("$WORKER", lab.ip("n2")).replace("new1", "NODE") ?? "";
  const deployments = reportCommandsOf("4. Start the stacks").slice(0, -1);
  for (const command of [...reportCommandsOf("On the same hosts"), copy, ...deployments])
    expect(report).toContain(`\n  ${command}\n`);
  expect(report).not.toContain("What differs");
  await follow("2. Stop the services");
});

test("the manual moves the Swarm's stacks, secrets and database to a new host", async () => {
  await follow("On new hosts", "4. Start the stacks");
  await expectEverythingArrived("n3");
});

test("the manual moves the Swarm's stacks, secrets and database to davit on the same hosts", async () => {
  await follow("On the same hosts", "4. Start the stacks");
  await expectEverythingArrived("n1");
});
