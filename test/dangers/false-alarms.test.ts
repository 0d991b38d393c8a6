// Tests where the dangers of names, ports and commits begin and end, so that ordinary changes raise none.

import { execSync } from "node:child_process";
import { describe, expect, test } from "vitest";
import { localFolder, localProject } from "#test/cli/local-project.ts";

type Services = Readonly<Record<string, object>>;

async function cluster() {
  const project = await localProject("");
  const deploy = (name: string, services: Services, flags = "") => {
    const all = Object.entries(services).map(([key, service]) => [key, { image: "app", ...service }]);
    const file = { name, services: Object.fromEntries(all), networks: { shared: { external: true } } };
    project.write("compose.yaml", JSON.stringify(file));
    return project.davit(`deploy -d ${flags}`.trim());
  };
  return { ...project, deploy };
}

describe("a short name on a shared network", () => {
  const BOTH = { networks: ["default", "shared"] };
  const SHARED = { networks: ["shared"] };
  const STACK = { app: BOTH, db: BOTH };
  const CALLS_DB = { environment: { URL: "redis://db:6379" } };

  test.each<[string, Services, Services, number]>([
    ["its service is renamed", STACK, { app: BOTH, cache: BOTH }, 4],
    ["its service is removed", STACK, { app: BOTH }, 4],
    ["its service leaves the caller's networks", STACK, { app: SHARED, db: {} }, 4],
    [
      "its alias is dropped",
      { app: BOTH, pg: { networks: { default: { aliases: ["db"] } } } },
      { app: BOTH, pg: {} },
      4,
    ],
    ["its service is renamed with a caller that names it", STACK, { site: { ...BOTH, ...CALLS_DB }, pg: BOTH }, 4],
    ["it stays as an alias", STACK, { app: BOTH, cache: { networks: { default: { aliases: ["db"] } } } }, 0],
    ["the caller is not on that network", { web: {}, db: BOTH }, { web: {}, cache: BOTH }, 0],
    ["the caller leaves that network too", STACK, { app: {}, cache: BOTH }, 0],
    ["its service only gets another image", STACK, { app: BOTH, db: { ...BOTH, image: "app:2" } }, 0],
  ])("if %s, a deployment gets the right exit code", async (_, first, next, code) => {
    const { deploy } = await cluster();
    expect([(await deploy("prod", STACK)).code, (await deploy("staging", first)).code]).toEqual([0, 0]);
    const result = await deploy("staging", next);
    expect([result.code, result.said.includes("would lead to prod_db")], result.said).toEqual([code, code === 4]);
    expect((await deploy("staging", next, "--yes")).code).toBe(0);
    expect((await deploy("staging", { ...next, other: {} })).code).toBe(0);
  });

  test.each([
    [{}, 0, "now means both prod_db and staging_db"],
    [CALLS_DB, 4, "would lead to staging_db"],
  ])("that becomes ambiguous for a third stack with %j gets exit code %i", async (caller, code, text) => {
    const { deploy } = await cluster();
    await deploy("edge", { caller: { ...SHARED, ...caller } });
    await deploy("prod", { db: BOTH });
    expect(await deploy("staging", { db: BOTH })).toMatchObject({ code, said: expect.stringContaining(text) });
  });

  test("does not keep a whole stack from being removed", async () => {
    const { deploy, davit } = await cluster();
    for (const name of ["prod", "staging"]) await deploy(name, STACK);
    expect((await davit("down -d")).code).toBe(0);
  });

  test("stops a removal of several services without claiming that nothing has changed", async () => {
    const { deploy, davit } = await cluster();
    for (const name of ["prod", "staging"]) await deploy(name, { ...STACK, worker: {} });
    expect(await davit("down -d worker db")).toMatchObject({
      code: 4,
      said: expect.stringContaining("nothing more was changed"),
    });
  });
});

describe("a service that leaves the file", () => {
  const DB = { expose: [5432] };
  const calling = (name: string) => ({ environment: { DATABASE_URL: `postgres://app@${name}/app` } });
  const after = (name: string, more = {}) => ({ depends_on: [name], ...more });

  test.each<[string, object, Services, boolean]>([
    ["a URL still names it", calling("db"), { app: calling("db"), pg: DB }, true],
    ["a URL has its full name", calling("shop_db"), { app: calling("shop_db") }, true],
    ["only depends_on follows its renaming", after("db"), { app: after("pg"), pg: DB }, true],
    ["the URL follows its renaming", calling("db"), { app: calling("pg"), pg: DB }, false],
    ["the image follows its renaming", after("db"), { app: after("pg", { image: "app:2" }), pg: DB }, false],
    [
      "its name stays as an alias",
      after("db", calling("db")),
      { app: after("pg", calling("db")), pg: { ...DB, networks: { default: { aliases: ["db"] } } } },
      false,
    ],
    ["it only leaves depends_on", after("db"), { app: {} }, false],
    ["its name is only a word", {}, { app: { command: "run db", environment: { POSTGRES_DB: "db" } } }, false],
    ["its caller leaves too", calling("db"), { site: {}, other: {} }, false],
  ])("is a danger or not if %s", async (_, app, next, isDanger) => {
    const { deploy } = await cluster();
    expect((await deploy("shop", { app, db: DB, other: {} })).code).toBe(0);
    const { code, said } = await deploy("shop", { other: {}, ...next });
    expect([code, said.includes("shop_db would be removed, but shop_app")], said).toEqual([isDanger ? 4 : 0, isDanger]);
    await deploy("shop", { other: {}, ...next }, "--yes");
    expect((await deploy("shop", { other: { image: "app:3" }, ...next })).code).toBe(0);
  });
});

describe("a published port", () => {
  async function publicCluster(host = "203.0.113.7") {
    const shop = await cluster();
    const { node } = shop.backend.model.state;
    for (const one of node.values()) node.set(one.id, { ...one, address: { ...one.address, host } });
    return shop;
  }

  test.each([
    ["5432:5432", "203.0.113.7", 4],
    ["15432:5432", "2001:db8::7", 4],
    ["5432:5432", "10.0.0.7", 0],
    ["5432:5432", "100.64.0.7", 0],
    ["0.0.0.0:5432:5432", "203.0.113.7", 0],
    ["127.0.0.1:5432:5432", "203.0.113.7", 0],
    ["8080:80", "203.0.113.7", 0],
  ])("%s on a node at %s gets exit code %i, and the plan shows it", async (port, host, code) => {
    const { deploy } = await publicCluster(host);
    expect((await deploy("shop", { db: { ports: [port] } }, "--dry-run")).said).toContain(`ports ${port}/tcp`);
    expect((await deploy("shop", { db: { ports: [port] } })).code).toBe(code);
  });

  test("that is open already needs no consent, but one that loses its address does", async () => {
    const { deploy } = await publicCluster();
    await deploy("shop", { db: { ports: ["5432:5432", "127.0.0.1:6379:6379"] } }, "--yes");
    expect((await deploy("shop", { pg: { image: "app:2", ports: ["5432:5432", "127.0.0.1:6379:6379"] } })).code).toBe(
      0,
    );
    expect((await deploy("shop", { pg: { ports: ["5432:5432", "6379:6379"] } })).code).toBe(4);
  });
});

describe("a deployment from another commit", () => {
  /** The running deployment is from the second commit of the branch main. `steps` make the checkout to deploy. */
  async function deployFrom(steps: string, runningImage = "web:2") {
    const { davit, backend } = await localProject("");
    backend.model.broken.add("bad");
    const { cwd } = localFolder({});
    const script = `release() { echo "{name: shop, services: {web: {image: '$1'}}}" > compose.yaml; git add .; GIT_COMMITTER_DATE="$2 +0000" git -c user.name=A -c user.email=a@example.com commit -qm "$1"; }`;
    const run = (commands: string) => execSync(`${script}; ${commands}`, { cwd, stdio: "pipe" });
    run("git init -qb main a && cd a && release web:1 1700000000 && git clone -q . ../stale");
    await davit("deploy -d", { cwd: `${cwd}/a` });
    run(`cd a && release ${runningImage} 1700002000`);
    await davit("deploy -d", { cwd: `${cwd}/a` });
    run(`mv a b; ${steps}`);
    return { davit, deploy: (flags = "") => davit(`deploy -d${flags}`, { cwd: `${cwd}/b` }) };
  }
  const STALE = "rm -rf b; mv stale b; cd b";

  test.each([
    ["its parent", "cd b; git checkout -q HEAD~1", 4],
    ["a clone that has not fetched it", STALE, 4],
    ["an older commit beside it on the same branch", `${STALE}; release web:3 1700001000`, 4],
    ["a later commit", "cd b; release web:3 1700003000", 0],
    ["a later commit with a wrong clock", "cd b; release web:3 1600000000", 0],
    ["its rewritten form", "cd b; git reset -q --hard HEAD~1; release web:3 1700003000", 0],
    ["another branch", `${STALE}; git checkout -qb fix; release web:3 1700001000`, 0],
    ["a shallow clone", "rm -rf b; cd stale; release web:3 1700001000; git clone -q --depth 1 file://$PWD ../b", 0],
  ])("such as %s gets the right exit code, and asks only once", async (_, steps, code) => {
    const { deploy } = await deployFrom(steps);
    const { said, ...result } = await deploy();
    expect([result.code, said.includes("would undo the newer commit")], said).toEqual([code, code === 4]);
    expect(said).not.toContain("which socket deployed");
    await deploy(" --yes");
    expect((await deploy()).code).toBe(0);
  });

  test("may return to the commit before a failed deployment, or before a rollback", async () => {
    const steps = "cd b; git checkout -q HEAD~1; sed -i s/web:1/web:0/ compose.yaml";
    expect((await (await deployFrom(steps, "bad")).deploy()).code).toBe(0);
    const { davit, deploy } = await deployFrom(steps);
    await davit("stack rollback shop -d");
    expect((await deploy()).code).toBe(0);
  });
});

test("a service of an inactive profile keeps its network, volume and secret, and one that left the file goes", async () => {
  const tool = { image: "tool", profiles: ["tools"], networks: ["back"], volumes: ["data:/d"], secrets: ["key"] };
  const rest = { name: "shop", networks: { back: {} }, volumes: { data: {} }, secrets: { key: { file: "release" } } };
  const { davit, write, backend } = await localProject("");
  const namesOf = () =>
    (["service", "network", "volume", "secret"] as const).flatMap((kind) =>
      [...backend.model.state[kind].values()].map(({ name }) => name),
    );
  write("compose.yaml", JSON.stringify({ ...rest, services: { web: { image: "web" }, old: { image: "old" }, tool } }));
  await davit("deploy -d --profile tools");
  const before = namesOf();
  write("compose.yaml", JSON.stringify({ ...rest, services: { web: { image: "web:2" }, tool } }));
  expect(await davit("deploy -d")).toMatchObject({ code: 0, said: expect.not.stringContaining("warning") });
  expect(namesOf()).toEqual(before.filter((name) => name !== "shop_old"));
  await davit("rollback -d");
  expect(namesOf().sort()).toEqual(before.sort());
});

test.each([
  ["down -v --env-file staging.env", 4],
  ["down web --env-file staging.env", 4],
  ["stop --env-file staging.env", 4],
  ["down -v --env-file staging.env -p shop", 0],
  ["down -v --env-file .env", 0],
  ["down -v", 0],
])("after a deployment with .env, davit %s gets exit code %i", async (line, code) => {
  const { davit, client } = await localProject("web: {image: web}", { ".env": "A=1", "staging.env": "A=2" });
  await davit("deploy -d");
  const { said, ...result } = await davit(`${line} --detach`);
  expect([result.code, said.includes("this command reads staging.env")], said).toEqual([code, code === 4]);
  expect(await client("GET /v1/services")).toMatchObject(code === 4 ? [{ desired: 1 }] : []);
});

describe("a service that takes the place of another with data", () => {
  const using = (...volumes: string[]) => ({ image: "db", volumes });

  test.each<[string, Services, number, string?]>([
    ["is renamed together with its volume", { pg: using("pg:/data") }, 4],
    ["is renamed, and keeps its volume", { pg: using("db:/data") }, 0],
    ["has its volume at another path", { pg: using("pg:/cache") }, 0],
    ["leaves the volume to a third one", { pg: using("pg:/data"), old: using("db:/old") }, 0],
    ["is added beside it", { db: using("db:/data"), pg: using("pg:/data") }, 0],
    ["is deployed alone", { pg: using("pg:/data") }, 0, " pg"],
  ])("gets the right exit code if it %s", async (_, next, code, names = "") => {
    const { davit, write, backend } = await localProject("");
    const deploy = (services: Services, more = "") => {
      const all = { web: { image: "web" }, ...services };
      write("compose.yaml", JSON.stringify({ name: "shop", services: all, volumes: { db: {}, pg: {} } }));
      return davit(`deploy -d${more}`);
    };
    await deploy({ db: using("db:/data") });
    backend.clusterRepository.createVolumes();
    const { said, ...result } = await deploy(next, names);
    expect([result.code, said.includes("shop_pg instead of shop_db")], said).toEqual([code, code === 4]);
  });
});
