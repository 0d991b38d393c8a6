// Tests on real hosts, with PHP, Python, SQLite and PostgreSQL, that edits arrive in a folder that tasks have written to.

import { Database } from "bun:sqlite";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import { ALARM, COMMIT, DEPLOY, page, phpSite } from "./php-site.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, newer: 1 });
  await pushImages(lab, "/apps:php- /apps:python- /apps:postgres-");
});
afterAll(() => cluster.down());

test.each([
  ["small", 0],
  ["large", 300],
])("in a %s folder with a cache, edits arrive, and rollbacks undo them but keep the writes", async (name, count) => {
  const library = Array.from({ length: count }, (_, index) => [`app/lib/${index}.php`, page("lib")] as const);
  const first = { "app/index.php": page("1"), "app/old/page.php": page("old"), ...Object.fromEntries(library) };
  const { site, inTask, files } = phpSite(cluster, name, ["./app:/var/www"], first);
  const own = async () => (await files()).filter((path) => !path.startsWith("lib/"));
  await site.must(`${COMMIT} && ${DEPLOY}`);
  await inTask("echo cached > cache");
  site.write("app/index.php", page("2"));
  site.write("app/new.php", page("new"));
  expect(await site.must(`rm -r app/old && ${COMMIT} && davit deploy`)).not.toMatch(ALARM);
  expect(await inTask("php index.php; cat cache; ls -A | grep -v lib")).toBe("2;cached\ncache\nindex.php\nnew.php");
  expect(await site.must(DEPLOY)).toContain("nothing to change");
  site.write("app/index.php", "<?php typo(");
  expect(await site.run("davit deploy")).toMatchObject({ exitCode: 6, stderr: expect.stringContaining("rolled back") });
  await site.untilHealthy("web", 1);
  expect(await inTask("php index.php; echo again >> cache")).toBe("2;");
  await site.must(`davit volume move ${name}_app ${(await site.nodeOf("web")) === "n1" ? "n2" : "n1"}`);
  await site.untilHealthy("web", 1);
  await site.must(`davit service rollback ${name}_web --to 1`);
  expect(await inTask("php index.php; cat cache")).toBe("1;cached\nagain");
  expect(await own()).toEqual(["cache", "index.php", "old/page.php"]);
  await site.remove();
});

test("a file that both sides have changed is a danger, and consent keeps the node's version", async () => {
  const first = { "app/index.php": page("1"), "app/settings": "first", "app/theme": "first" };
  const { site, inTask } = phpSite(cluster, "both", ["./app:/var/www"], first);
  const read = () => inTask("php index.php; cat settings theme");
  await site.must(`${COMMIT} && ${DEPLOY}`);
  await inTask("printf task > settings; chown -R 33 .; chmod -R 770 .");
  site.write("app/index.php", page("2"));
  site.write("app/settings", "mine");
  const danger = "both you and a task have changed settings in './app'";
  expect(await site.run(DEPLOY)).toMatchObject({ exitCode: 4, stderr: expect.stringContaining(danger) });
  expect(await site.must("davit deploy --dry-run")).toContain(danger);
  expect([await read(), await site.tasks("web", true)]).toEqual(["1;taskfirst", [expect.anything()]]);
  expect(await site.must(`${DEPLOY} --yes`)).toContain(danger);
  expect([await read(), await inTask("stat -c %u:%a index.php")]).toEqual(["2;taskfirst", "33:770"]);
  expect(await site.must(DEPLOY)).toContain("nothing to change");
  await site.must("davit rollback");
  expect(await read()).toBe("1;taskfirst");
  const [, remedy = ""] = /run this first: (.*)/.exec((await site.run(DEPLOY)).stderr) ?? [];
  expect(await site.must(`${remedy} && ${DEPLOY}`)).not.toMatch(ALARM);
  expect(await read()).toBe("2;minefirst");
  await site.remove();
});

test("a single file that a task has changed is a danger, unless Git ignores it", async () => {
  const mounts = ["./index.php:/var/www/index.php", "./state:/var/www/state", "./local:/var/www/local"];
  const first = { "index.php": page("1"), state: "first", local: "first", ".gitignore": "local\n" };
  const { site, inTask } = phpSite(cluster, "single", mounts, first);
  await site.must(`${COMMIT} && ${DEPLOY}`);
  await inTask("printf task | tee state local");
  site.write("index.php", page("2"));
  site.write("local", "mine");
  expect(await site.must(DEPLOY)).toContain("note: changes of './local' stay on this machine");
  site.write("state", "mine");
  const { exitCode, stderr } = await site.run(DEPLOY);
  expect([exitCode, await inTask("php index.php; cat state local")]).toEqual([4, "2;tasktask"]);
  await site.must(`${/run this first: (.*)/.exec(stderr)?.[1]} && ${DEPLOY}`);
  expect(await inTask("cat state local")).toBe("minetask");
  await site.remove();
});

test("without Git, changes arrive, and the deployment names what does not, with a command that sends it", async () => {
  const first = { "app/index.php": page("1"), "app/old.php": page("old"), "app/lib/a.php": page("a") };
  const { site, inTask, files } = phpSite(cluster, "plain", ["./app:/var/www"], first);
  await site.must(DEPLOY);
  await inTask("touch cache");
  for (const path of ["index", "new", "lib/b", "module/c"]) site.write(`app/${path}.php`, page("2"));
  const output = await site.must(`rm app/old.php && ${DEPLOY}`);
  expect(output).toMatch(/are not sent: new.php, because/);
  expect(output).toMatch(/are not sent: old.php, because/);
  const arrived = ["cache", "index.php", "lib/a.php", "lib/b.php", "module/c.php"];
  expect([await inTask("php index.php"), await files()]).toEqual(["2;", [...arrived, "old.php"]]);
  for (const [, remedy = ""] of output.matchAll(/To send them: (.*)/g)) await site.must(remedy);
  expect(await files()).toEqual([...arrived, "new.php"]);
  expect(await site.must(DEPLOY)).not.toMatch(ALARM);
  await site.remove();
});

test.each([
  ["written", "echo photo > uploads/customer"],
  ["unwritten", "true"],
])(
  "a PHP project whose folder is %s keeps its vendor and uploads when a clone without them deploys it",
  async (name, write) => {
    const first = { "index.php": page("1"), "gone.php": "", "vendor/a.php": page("a1"), "uploads/seed": "seed" };
    const { site, inTask, files } = phpSite(cluster, name, [".:/var/www"], {
      ...first,
      ".gitignore": "/vendor\n/uploads\n",
    });
    const clone = `rm -rf ../${name}-ci && git clone -q --depth 1 "file://$PWD" ../${name}-ci && cd ../${name}-ci`;
    const data = async () => (await files()).filter((path) => path.includes("/"));
    await site.must(`${COMMIT} && ${DEPLOY}`);
    await inTask(write);
    const before = await data();
    expect(await site.must(`${clone} && ${DEPLOY}`)).toContain("nothing to change");
    site.write("index.php", page("2"));
    expect(await site.must(`rm gone.php && ${COMMIT} && ${clone} && davit deploy`)).not.toMatch(ALARM);
    expect([await inTask("php index.php; php vendor/a.php; ls *.php"), await data()]).toEqual([
      "2;a1;index.php",
      before,
    ]);
    await inTask("echo photo > uploads/later");
    for (const path of ["vendor/a.php", "vendor/new/b.php", "uploads/test"]) site.write(path, page("3"));
    expect(await site.must(DEPLOY)).not.toMatch(ALARM);
    expect(await data()).toEqual([...before, "uploads/later", "vendor/new/b.php"].sort());
    expect(await inTask("php vendor/a.php")).toBe("3;");
    await site.must("davit rollback");
    expect([await inTask("php vendor/a.php"), await data()]).toEqual(["a1;", [...before, "uploads/later"].sort()]);
    await site.remove();
  },
);

test("mounted uploads that Git ignores get nothing from a laptop, and lose nothing to a clone", async () => {
  const first = { "app/index.php": page("1"), "uploads/seed": "seed", ".gitignore": "uploads/*\n!.gitkeep\n" };
  const { site, inTask } = phpSite(cluster, "own", ["./app:/var/www", "./uploads:/uploads"], {
    ...first,
    "uploads/.gitkeep": "",
  });
  await site.must(`${COMMIT} && ${DEPLOY}`);
  await inTask("echo photo > /uploads/customer");
  for (const change of ["echo mine | tee uploads/seed uploads/test", "rm uploads/*", "rm -r uploads"]) {
    const output = await site.must(`${change} && ${DEPLOY}`);
    expect(output).toContain("nothing to change");
    expect(output).not.toMatch(ALARM);
  }
  expect(await inTask("cat /uploads/*")).toBe("photo\nseed");
  await site.remove();
});

test("the developer's own SQLite file and PostgreSQL directory stay at home without a word, and the code arrives", async () => {
  const shop = new ProjectFolder(cluster, "own-data");
  const web = { image: `${lab.registry}/apps:python-1`, command: ["python3", "-m", "http.server"], init: true };
  const db = { image: `${lab.registry}/apps:postgres-1`, volumes: ["./data:/var/lib/postgresql/data"] };
  shop.write("compose.yaml", { services: { web: { ...web, working_dir: "/app", volumes: ["./app:/app"] }, db } });
  const program = (version: string) =>
    `import sqlite3, sys\nwith sqlite3.connect("rows") as db:\n  db.executemany("insert into t values (?)", [[a] for a in sys.argv[1:]])\n  print("${version}", *[r[0] for r in db.execute("select * from t")])`;
  const insert = (word: string): void => {
    using local = new Database(join(shop.path, "app/rows"));
    local.run(`create table if not exists t (word); insert into t values ('${word}')`);
  };
  shop.write("app/main.py", program("1"));
  insert("seed");
  await shop.must(`${DEPLOY} && davit exec web python3 main.py order`);
  await shop.untilHealthy("db", 1);
  const [server] = await shop.tasks("db");
  shop.write("app/main.py", program("2"));
  insert("test");
  for (const path of ["PG_VERSION", "global/pg_control", "base/1/999999"]) shop.write(`data/${path}`, "local");
  // The second time, the database is too large to be sent at all.
  for (const change of ["true", "truncate -s 200M data/base/1/999999"])
    expect(await shop.must(`${change} && ${DEPLOY}`)).not.toMatch(/changes of|danger/);
  expect(await shop.must("davit exec web python3 main.py")).toBe("2 seed order");
  expect(await shop.tasks("db")).toMatchObject([{ id: server?.id }]);
  await shop.remove();
});

test("a Python program that crashes after an edit goes back, and a rollback does not repeat a script", async () => {
  const site = new ProjectFolder(cluster, "compiled");
  const python = { image: `${lab.registry}/apps:python-1`, working_dir: "/app", init: true };
  const write = (version: number, helper: string): void => {
    const web = { ...python, command: "python3 main.py", volumes: ["./app:/app", "runs:/runs:ro"] };
    const seed = { ...python, command: `sh -c 'echo ${version} >>/runs/all'`, volumes: ["runs:/runs"] };
    site.write("compose.yaml", { services: { web, seed }, volumes: { runs: {} } });
    site.write("app/helper.py", helper);
  };
  site.write("app/main.py", "import helper, http.server as s\ns.test(s.SimpleHTTPRequestHandler)");
  write(1, "V = 1");
  await site.must("davit deploy && davit exec web ls __pycache__");
  write(1, "V = typo");
  expect(await site.run("davit deploy")).toMatchObject({ exitCode: 6, stderr: expect.stringContaining("rolled back") });
  await site.untilHealthy("web", 1);
  write(2, "V = 22");
  await site.must("davit deploy && davit rollback");
  expect(await site.must("davit exec web cat helper.py /runs/all")).toBe("V = 11\n2");
  await site.remove();
});

test("a link that a task has put in the place of a directory is not followed", async () => {
  const first = { "app/index.php": page("1"), "app/lib/a.php": page("a"), "app/lib/gone.php": page("gone") };
  const { site, inTask } = phpSite(cluster, "linked", ["./app:/var/www"], first);
  await site.must(`${COMMIT} && ${DEPLOY}`);
  const node = await site.nodeOf("web");
  await lab.on(
    node,
    `mkdir /srv/outside && cd /srv/outside && printf "${page("a")}" > a.php && printf "${page("gone")}" > gone.php`,
  );
  const outside = () => lab.on(node, "grep -r . /srv/outside | sort");
  const before = await outside();
  await inTask("rm -r lib && ln -s /srv/outside lib");
  for (const path of ["index", "lib/a", "lib/new"]) site.write(`app/${path}.php`, page("2"));
  const refusal = { exitCode: 4, stderr: expect.stringContaining("lib/a.php, lib/new.php in './app'") };
  expect(await site.run(`rm app/lib/gone.php && ${COMMIT} && ${DEPLOY}`)).toMatchObject(refusal);
  await site.must(`${DEPLOY} --yes`);
  expect([await inTask("php index.php; readlink lib"), await outside()]).toEqual(["2;/srv/outside", before]);
  await site.must("davit rollback");
  expect([await inTask("php index.php; readlink lib"), await outside()]).toEqual(["1;/srv/outside", before]);
  await site.remove();
});

test("a file that a task changes as it stops is kept, and the deployment says that its edit is not in use", async () => {
  const command = ["sh", "-c", "trap 'printf saved > state; exit' TERM; php -S 0.0.0.0:8000 & wait"];
  const first = { "app/index.php": page("1"), "app/state": "first" };
  const { site, inTask } = phpSite(cluster, "stopping", ["./app:/var/www"], first, { command });
  await site.must(DEPLOY);
  await inTask("touch cache");
  site.write("app/index.php", page("2"));
  site.write("app/state", "mine");
  expect(await site.must(DEPLOY)).toMatch(/your changes of '.\/app' may not be in use: .* for state\./);
  expect(await inTask("php index.php; cat state")).toBe("2;saved");
  await site.remove();
});
