// Tests where the dangers begin and end that keep an application from starting without its data.

import { renameSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { localProject } from "#test/cli/local-project.ts";

/** `files` lists the places with files, each as "node:source". */
async function cluster(...files: string[]) {
  const project = await localProject("");
  const { backend } = project;
  for (const name of ["n2", "n3"]) backend.model.node(name);
  backend.placeOn = (node, source) => (files.includes(`${node}:${source}`) ? { directory: "d", hasFiles: true } : {});
  const deploy = async (db: object, top: object = {}, flags = "") => {
    project.write("compose.yaml", JSON.stringify({ name: "shop", services: { db: { image: "db", ...db } }, ...top }));
    const result = await project.davit(`deploy -d ${flags}`.trim());
    backend.clusterRepository.createVolumes();
    return { ...result, said: result.said.replaceAll(/\s+/g, " ") };
  };
  const nodes = () =>
    [...backend.model.state.task.values()].flatMap(({ nodeId, desired }) => (desired === "running" && nodeId) || []);
  return { ...project, deploy, nodes };
}

const on = (node: string) => ({ deploy: { placement: { constraints: [`node.hostname == ${node}`] } } });
const FOLDER = { volumes: ["/srv/pg:/data"] };
const NAMED = [{ volumes: ["data:/data"] }, { volumes: { data: {} } }] as const;

describe("a first deployment", () => {
  test.each([
    ["/srv/pg", FOLDER, {}],
    ["old", NAMED[0], { volumes: { data: { external: true, name: "old" } } }],
    ["shop_data", ...NAMED],
  ])(
    "goes to the files in %s, names its choice among several, and asks before it leaves them",
    async (source, db, top) => {
      const one = await cluster(`n3:${source}`);
      expect((await one.deploy({ ...db, ...on("n1") }, top)).code).toBe(4);
      expect([(await one.deploy(db, top)).code, one.nodes()]).toEqual([0, ["n3"]]);
      const several = await cluster(`n2:${source}`, `n3:${source}`);
      expect((await several.deploy(db, top)).said).toMatch(/(runs|gets the data) on n2/);
      expect(several.nodes()).toEqual(["n2"]);
      const agreed = await cluster(`n3:${source}`);
      expect([(await agreed.deploy({ ...db, ...on("n1") }, top, "--yes")).code, agreed.nodes()]).toEqual([0, ["n1"]]);
    },
  );

  test.each([
    [{}, "n3"],
    [on("n2"), "n2"],
  ])("goes to the only node with an empty folder, unless a constraint chooses: %j → %s", async (placement, node) => {
    const { backend, deploy, nodes } = await cluster();
    backend.placeOn = (name) => (name === "n3" ? { directory: "d" } : {});
    expect([(await deploy({ ...FOLDER, ...placement })).code, nodes()]).toEqual([0, [node]]);
  });

  test("spreads several replicas as before, and takes no other stack's folder for its own", async () => {
    const { deploy, nodes } = await cluster("n3:/srv/pg");
    await deploy({ ...FOLDER, deploy: { replicas: 3 } });
    expect(nodes().sort()).toEqual(["n1", "n2", "n3"]);
    const clients = await cluster("n3:/srv/pg");
    await clients.deploy(FOLDER);
    expect((await clients.deploy({ ...FOLDER, ...on("n1") }, {}, "-p second")).code).toBe(0);
  });
});

test.each([
  ["a new folder", { volumes: ["/srv/pgg:/data"] }, 4],
  ["another path in the container", { volumes: ["/srv/pg:/dat"] }, 4],
  ["no mount", {}, 4],
  ["a constraint to a node without the files", { ...FOLDER, ...on("n1") }, 4],
  ["a constraint to its own node", { ...FOLDER, ...on("n3") }, 0],
  ["a folder with a copy", { volumes: ["/srv/copy:/data"] }, 0],
  ["a slash at the end", { volumes: ["/srv/pg/:/data"] }, 0],
  ["a further folder", { volumes: ["/srv/pg:/data", "/srv/logs:/logs"] }, 0],
])(
  "a service with data in a host's folder that gets %s ends with the right code, also after down",
  async (_, next, code) => {
    for (const isDown of [false, true]) {
      const { deploy, davit } = await cluster("n3:/srv/pg", "n3:/srv/copy");
      await deploy(FOLDER);
      if (isDown) await davit("down -d");
      expect((await deploy(next)).code).toBe(code);
      await deploy(next, {}, "--yes");
      expect((await deploy({ ...next, image: "db:2" })).code).toBe(0);
    }
  },
);

test("a folder without files, and a volume that was deleted, may leave the file", async () => {
  const { deploy, davit } = await cluster();
  await deploy({ volumes: ["/srv/pg:/cache", "data:/data"] }, NAMED[1]);
  expect((await deploy(...NAMED)).code).toBe(0);
  await davit("down -v -d");
  expect((await deploy({})).code).toBe(0);
});

test.each([
  ["declares its data elsewhere", ["/var/lib/pg"], {}, 4],
  ["declares the same path", ["/data"], {}, 0],
  ["declares a further path", ["/data", "/logs"], {}, 0],
  ["declares no path", [], {}, 0],
  ["is told where its data is", ["/var/lib/pg"], { environment: { PGDATA: "/data/pg" } }, 0],
])("a new image that %s ends with the right code", async (_, volumes, more, code) => {
  const { deploy, backend } = await cluster();
  backend.localImageOf = (_node, image) => ({ isPresent: true, volumes: image.includes(":18") ? volumes : ["/data"] });
  await deploy(...NAMED);
  expect((await deploy({ ...NAMED[0], image: "db:18", ...more }, NAMED[1])).code).toBe(code);
});

describe("a new stack", () => {
  const FILE = JSON.stringify({ services: { db: { image: "db", ...NAMED[0] } }, ...NAMED[1] });

  test.each([
    ["its folder was renamed", "deploy -d", "renamed", 4],
    ["its folder was renamed, and -p names it", "deploy -d -p store", "renamed", 0],
    ["it is a second client with the same file", "deploy -d", "copied", 0],
    ["it is a preview", "deploy -d --expires 1h", "renamed", 0],
  ])("is the renamed form of another one, or not, if %s", async (_, command, change, code) => {
    const { davit, write, cwd, backend } = await cluster();
    write("shop/compose.yaml", FILE);
    await davit("deploy -d", { cwd: join(cwd, "shop") });
    backend.clusterRepository.createVolumes();
    if (change === "renamed") renameSync(join(cwd, "shop"), join(cwd, "store"));
    else write("store/compose.yaml", FILE);
    expect((await davit(command, { cwd: join(cwd, "store") })).code).toBe(code);
  });

  test.each([
    ["a variable in its name", { name: "shop-${ENV:-staging}" }, ""],
    ["another env file", { name: "staging" }, "--env-file staging.env"],
    ["a further Compose file", {}, "-f compose.yaml -f staging.yaml"],
  ])("with %s is no renaming", async (_, top, flags) => {
    const { deploy, write } = await cluster();
    write("staging.env", "");
    write("staging.yaml", "name: staging");
    await deploy(...NAMED);
    expect((await deploy(NAMED[0], { ...NAMED[1], ...top }, flags)).code).toBe(0);
  });

  test("takes over a volume by its name only once the other stack has no services", async () => {
    const { deploy, davit, client } = await cluster();
    await deploy(...NAMED);
    const store = { name: "store", volumes: { data: { name: "shop_data" } } };
    expect((await deploy(NAMED[0], store)).said).toContain("first run davit stack rm shop");
    await davit("stack rm shop -d");
    expect((await deploy(NAMED[0], store)).code).toBe(0);
    expect(await client("GET /v1/volumes")).toMatchObject([{ name: "shop_data", stack: "store" }]);
  });
});
