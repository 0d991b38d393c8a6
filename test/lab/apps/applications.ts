// Says for each folder in projects/ what its application stores, and how it must answer. The questions are the same
// under Docker Compose and under davit.

import { Resolver } from "node:dns/promises";
import { mkdirSync, writeFileSync } from "node:fs";
import { expect } from "vitest";
import { runCommand, runOrThrow } from "../harness/run-command.ts";
import { eventually, type Project } from "./project.ts";

export type Application = {
  readonly beforeDeploy?: (project: Project) => Promise<unknown>;
  /** What the user does once, before the first question. */
  readonly install?: (project: Project) => Promise<unknown>;
  /** Stores a word. Each step adds one, so that a return to older data shows too. */
  readonly store?: (project: Project, word: string) => Promise<unknown>;
  /** Throws unless the application works and has all these words. */
  readonly ask: (project: Project, words: readonly string[]) => Promise<unknown>;
  /** Something that only this application must stand. */
  readonly afterDeploy?: (project: Project) => Promise<unknown>;
  /** Its programs look for each other after their start, which no platform can wait for. */
  readonly findsPeersLate?: true;
  /** Its file names no version, so that an update may change nothing. */
  readonly hasOneVersion?: true;
  /** davit needs a change of the file. The deployment must say so, and all must work after that change. */
  readonly change?: { readonly told: RegExp; readonly edits: readonly (readonly [before: string, after: string])[] };
};

function greets(port: number, ...paths: readonly string[]): Application {
  return {
    ask: async (project) => {
      for (const path of paths) expect(await project.get(port, path), path).toBe("hi");
    },
  };
}

function redis(port: number): Application {
  return {
    store: (project, word) => project.redis(port, "SET", word, word),
    ask: async (project, words) => {
      for (const word of words) expect(await project.redis(port, "GET", word)).toBe(word);
    },
  };
}

/** One service writes files, and another one serves them. */
function uploads(writer: string, folder: string, port: number): Application {
  return {
    store: (project, word) => project.exec(writer, `cp ${folder}/a.txt ${folder}/${word}`),
    ask: async (project, words) => {
      for (const file of ["a.txt", ...words]) expect(await project.get(port, `/${file}`)).toContain("uploaded");
    },
  };
}

function etcd(...ports: readonly [number, number, number]): Application {
  const everything = JSON.stringify({ key: btoa("a"), range_end: btoa("z") });
  return {
    findsPeersLate: true,
    store: (project, word) => project.get(ports[0], "/v3/kv/put", "-d", JSON.stringify({ key: btoa(word) })),
    ask: async (project, words) => {
      for (const port of ports) {
        const answer = await project.get(port, "/v3/kv/range", "-d", everything);
        for (const word of words) expect(answer, word).toContain(btoa(word));
      }
    },
    afterDeploy: async (project) => {
      const hosts = new Set((await project.containers()).map(({ host }) => host));
      expect([...hosts], "the hosts of the members").toEqual(project.platform.hosts);
    },
  };
}

const SENTINEL = "redis-cli -e -p 26379 SENTINEL";

async function roleOf(project: Project, service: string): Promise<string> {
  return (await project.exec(service, "redis-cli ROLE")).replaceAll("\n", " ");
}

/** Returns the service that is the master. Throws unless the other one follows it, and Sentinel knows no third. */
async function masterOf(project: Project): Promise<string> {
  const roles = [await roleOf(project, "master"), await roleOf(project, "replica")];
  expect(roles.toSorted().join()).toMatch(/^master.*,slave .* connected/);
  const replicas = await project.exec("sentinel", `${SENTINEL} REPLICAS m`);
  expect(replicas.match(/(?<=master-link-status\n).*/g), "the replicas that Sentinel knows").toEqual(["ok"]);
  return roles[0]?.startsWith("master") === true ? "master" : "replica";
}

async function failOver(project: Project): Promise<void> {
  let before = "";
  await eventually(async () => {
    before = await masterOf(project);
    await project.exec("sentinel", `${SENTINEL} FAILOVER m`);
  });
  await eventually(async () => {
    const master = await masterOf(project);
    // Another Sentinel can undo the promotion before it hears of the request. A repeat is refused while one runs.
    if (master === before) await project.exec("sentinel", `${SENTINEL} FAILOVER m`);
    expect(master).not.toBe(before);
  });
}

const ANNOUNCE = "--replica-announce-ip sentinel-two-addresses";

const sentinel: Application = {
  change: {
    told: new RegExp(`${ANNOUNCE}_master[^]*${ANNOUNCE}_replica`),
    edits: [
      [
        "master:",
        `master:\n    command: redis-server --protected-mode no --dir /data --appendonly yes ${ANNOUNCE}_master`,
      ],
      ["master 6379", `master 6379 ${ANNOUNCE}_replica`],
    ],
  },
  findsPeersLate: true,
  store: async (project, word) => {
    const [address] = (await project.exec("sentinel", `${SENTINEL} GET-MASTER-ADDR-BY-NAME m`)).split("\n");
    await project.exec("sentinel", `timeout 10 redis-cli -e -h ${address} SADD words ${word}`);
  },
  ask: async (project, words) => {
    for (const service of ["master", "replica"]) {
      const stored = await project.exec(service, "redis-cli SMEMBERS words");
      for (const word of words) expect(stored, service).toContain(word);
    }
  },
  afterDeploy: async (project) => {
    await project.exec("sentinel", `${SENTINEL} RESET m`);
    await failOver(project);
    await failOver(project);
  },
};

const HOST_SERVER = `[Service]
ExecStart=/opt/busybox httpd -f -p 11434 -h /etc
[Install]
WantedBy=multi-user.target
`;

const hostGateway: Application = {
  beforeDeploy: async ({ platform: { lab, hosts } }) => {
    for (const host of hosts) {
      await lab.copy("/bin/busybox", host, "/opt/busybox");
      writeFileSync(lab.pathOf(host, "/etc/systemd/system/host-server.service"), HOST_SERVER);
      await lab.on(host, "systemctl enable --now host-server");
    }
  },
  ask: async (project) => {
    expect([await project.get(8_008, "/hostname")]).toEqual((await project.containers()).map(({ host }) => host));
  },
};

const editedFolder: Application = {
  ask: async (project) => {
    expect(await project.get(8_002, "/")).toBe(`release-${project.version}`);
  },
  afterDeploy: async (project) => {
    project.edit("src/index.php", "release-1", "edited");
    await project.must("deploy");
    expect(await project.get(8_002, "/")).toBe("edited");
    project.edit("src/index.php", "edited", "release-2");
  },
};

const writableFile: Application = {
  store: async (project, word) => {
    expect(await project.get(8_019, "/save")).toBe("saved");
    // The page saves what the file had at first, which would hide a loss.
    await project.exec("app", `sh -c 'echo ${word} >/settings.json'`);
  },
  ask: async (project, words) => {
    expect(await project.exec("app", "cat /settings.json")).toBe(words.at(-1) ?? "{}");
  },
};

/** It stores only once, because the broker saves every ten seconds and so loses newer messages in a crash. */
const mqtt: Application = {
  install: (project) => project.exec("broker", "mosquitto_pub --retain -q 1 -t door -m open"),
  ask: async ({ address }) => {
    const received = new AbortController();
    const { stdout } = await runCommand(
      ["curl", "-sN", "--noproxy", "*", "--max-time", "20", `mqtt://${address}/door`],
      {
        kill: received.signal,
        onOutput: () => received.abort(),
      },
    );
    expect(stdout).toContain("open");
  },
};

const tlsProxy: Application = {
  beforeDeploy: (project) => {
    mkdirSync(project.pathOf("certs"));
    const request = `req -x509 -newkey ed25519 -nodes -subj /CN=proxy -addext subjectAltName=IP:${project.address}`;
    return runOrThrow([
      "openssl",
      ...request.split(" "),
      "-keyout",
      project.pathOf("certs/k.pem"),
      "-out",
      project.pathOf("certs/c.pem"),
    ]);
  },
  ask: async (project) => {
    expect(await project.get(80, "/hi")).toBe("hi");
    expect(await project.get(443, "/hi", "--cacert", project.pathOf("certs/c.pem"))).toBe("hi");
  },
};

const wordpress: Application = {
  // The file has no health check that waits for the first start of the database.
  findsPeersLate: true,
  install: (project) => {
    const form = "weblog_title=Harbour&user_name=ann&admin_password=pw&admin_password2=pw&admin_email=ann@example.test";
    return project.get(8_001, "/wp-admin/install.php?step=2", "-d", form);
  },
  store: (project, word) => project.exec("app", `touch /var/www/html/wp-content/${word}`),
  ask: async (project, words) => {
    expect(await project.get(8_001, "/wp-links-opml.php")).toContain("Links for Harbour");
    for (const word of words) await project.get(8_001, `/wp-content/${word}`);
  },
};

const slowMigration: Application = {
  ask: async (project) => {
    expect(await project.get(8_030, "/")).toContain(`version=v${project.version}`);
  },
  afterDeploy: async (project) => {
    project.setVariables("V=3");
    expect((await project.run("deploy")).exitCode, "the deployment of a migration that fails").toBeOneOf([1, 6]);
    expect(await project.get(8_030, "/").catch(String)).not.toContain("version=v3");
  },
};

const GUEST = ["-u", "guest:guest"];

const rabbitmq: Application = {
  hasOneVersion: true,
  // Its check passes while it is still starting.
  findsPeersLate: true,
  store: (project, word) =>
    project.get(8_040, `/api/queues/%2F/${word}`, ...GUEST, "-X", "PUT", "-d", '{"durable":true}'),
  ask: async (project, words) => {
    const queues = await project.get(8_040, "/api/queues", ...GUEST);
    for (const word of words) expect(queues).toContain(`"name":"${word}"`);
  },
};

const PSQL = "psql -h 127.0.0.1 -U app -Atc";

/** The table is the last thing that the init script creates. */
const postgres: Application = {
  store: (project, word) => project.exec("db", `${PSQL} "insert into orders values ('${word}')"`),
  ask: async (project, words) => {
    const rows = await project.exec("db", `${PSQL} "select * from orders"`);
    for (const word of words) expect(rows).toContain(word);
  },
};

export const APPLICATIONS: Readonly<Record<string, Application>> = {
  // The slow ones come first, so that the others run beside them.
  "sentinel-two-addresses": sentinel,
  "update-skips-migration": slowMigration,
  badhc: {
    ...greets(8_020, "/hi"),
    change: { told: /Correct .*healthcheck\.test/, edits: [["wget, -q, --spider", "curl, -f"]] },
  },
  rabbitmq,
  "postgres-init": postgres,
  wp: wordpress,
  migrate: {
    ask: async (project) => {
      // `docker compose restart` runs the migration again.
      expect(await project.get(8_011, "/")).toMatch(project.version === 1 ? /^runs=1$/ : /^runs=1,2(,2)?$/);
    },
  },
  "cluster-health-deadlock": etcd(8_015, 8_115, 8_215),
  "cluster-on-one-node": etcd(8_014, 8_114, 8_214),
  "traefik-one-node": {
    findsPeersLate: true,
    ask: async (project) => {
      for (const host of ["a.test", "b.test"])
        expect(await project.get(8_010, "/hi", "-H", `Host: ${host}`)).toBe("hi");
    },
  },
  "completed-but-crashing": {
    hasOneVersion: true,
    ask: async (project) => expect(await project.exec("app", "wget -qO- 127.0.0.1:8080")).toContain("version=v1"),
    afterDeploy: async (project) => expect((await project.run("status")).stdout).not.toMatch(/crashing.migrate/),
  },
  "checked-image": redis(8_050),
  dns: {
    ask: async ({ address }) => {
      const resolver = new Resolver({ timeout: 10_000, tries: 1 });
      resolver.setServers([address]);
      expect(await resolver.resolve4("home.test")).toEqual(["10.91.0.77"]);
    },
  },
  "edited-folder": editedFolder,
  hostgw: hostGateway,
  "image-volume": redis(8_005),
  "missing-names": greets(8_007, "/to/mail.example.test", "/to/missing-names-mail-1"),
  mqtt,
  names: greets(8_006, "/to/app", "/to/my_app", "/to/backend"),
  nested: uploads("app", "/data/uploads", 8_021),
  proxy: tlsProxy,
  rwfile: writableFile,
  selfbind: { ask: async (project) => expect(await project.redis(8_018, "PING")).toBe("PONG") },
  selfhc: {
    ask: async (project) => {
      expect(await project.get(8_017, "/hi")).toBe("hi");
      expect(await project.exec("web", "curl -fsS --max-time 20 http://web/hi")).toBe("hi");
    },
  },
  srv: redis(8_003),
  srvshare: uploads("writer", "/media", 8_004),
};
