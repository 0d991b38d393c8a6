// Tests how `davit rollback` finds the stack, service or function that the user means.

import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

const STACK = ["compose.yaml", "services: { web: { image: web:VERSION }, api: { image: api:VERSION } }", "deploy"];
const SITE = ["dist/index.html", "VERSION", "function deploy dist --name site --host site.test"];
const FUNCTION = [
  "hi.ts",
  "export default { fetch: () => new Response('VERSION') }",
  "function deploy hi.ts --host hi.test",
];

/** Deploys two versions of each project from the folder `shop`. */
async function setUp(...projects: string[][]) {
  const { backend, client } = await serve();
  backend.model.node("n1");
  const { nodeStatus } = backend.model.state;
  const cwd = join(mkdtempSync(join(tmpdir(), "davit-rollback-")), "shop");
  mkdirSync(join(cwd, "dist"), { recursive: true });
  writeFileSync(join(cwd, "package.json"), "{}");
  const davit = async (line: string, folder = cwd) => {
    for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
    const cli = new Harness({ client, cwd: folder });
    const code = await cli.run(...line.split(" "), "-d");
    backend.run(60_000);
    return { code, said: cli.screen };
  };
  for (const [file = "", text = "", command = ""] of projects)
    for (const version of ["v1", "v2"]) {
      writeFileSync(join(cwd, file), text.replaceAll("VERSION", version));
      expect(await davit(command)).toMatchObject({ code: 0 });
    }
  const rolledBack = async () =>
    (await client("GET /v1/services")).flatMap(({ name, version }) => (version === 1 ? name : []));
  return { state: backend.model.state, davit, rolledBack, cwd, parent: dirname(cwd) };
}

test.each([
  ["the folder's stack", [STACK], "rollback", ["shop_api", "shop_web"]],
  ["a named service", [STACK], "rollback web", ["shop_web"]],
  ["the folder's function", [FUNCTION], "rollback", ["fn-hi_hi"]],
  ["a site in the project's output folder", [SITE], "rollback", ["fn-site_site"]],
  ["a named function", [STACK, FUNCTION], "rollback hi", ["fn-hi_hi"]],
])("davit rollback takes back %s, but not in a dry run", async (_, projects, line, services) => {
  const { davit, rolledBack } = await setUp(...projects);
  await davit(`${line} --dry-run`);
  expect(await rolledBack()).toEqual([]);
  expect(await davit(line)).toMatchObject({ code: 0 });
  expect(await rolledBack()).toEqual(services);
});

test("davit rollback changes nothing in a folder with several deployments or with none", async () => {
  const { davit, rolledBack, parent } = await setUp(STACK, FUNCTION);
  expect(await davit("rollback")).toMatchObject({ code: 4, said: expect.stringContaining("davit rollback -p fn-hi") });
  expect(await davit("rollback", parent)).toMatchObject({ code: 2 });
  expect(await rolledBack()).toEqual([]);
  await davit("rollback -p fn-hi");
  expect(await rolledBack()).toEqual(["fn-hi_hi"]);
});

test.each(["rollback", "rollback web"])(
  "davit %s restores an edited writable file, unless davit 0.4.0 has sent the edit",
  async (line) => {
    const { state, davit, cwd } = await setUp(STACK);
    const deploy = (image: string, text: string) => {
      const web = { image, volumes: ["./a.conf:/a.conf"], deploy: { replicas: 0 } };
      writeFileSync(join(cwd, "compose.yaml"), JSON.stringify({ services: { web } }));
      writeFileSync(join(cwd, "a.conf"), text);
      return davit("deploy");
    };
    expect((await deploy("web:v2", "good")).said).toMatch(/'.\/a.conf', which stays on one node once a task writes/);
    await deploy("web:v2", "broken");
    await deploy("web:v2", "broken");
    expect(await davit(line)).toMatchObject({ code: 0 });
    expect((await deploy("web:v2", "good")).said).toContain("nothing to change");
    const editAsBefore = (afterMs: number): void => {
      const editedAtMs = Math.max(...state.serviceVersion.values().map(({ createdAtMs }) => createdAtMs)) + afterMs;
      for (const volume of state.volume.values()) state.volume.set(volume.id, { ...volume, editedAtMs });
    };
    editAsBefore(1);
    expect(await davit(line)).toMatchObject({ code: 4, said: expect.stringContaining("sent './a.conf'") });
    await deploy("web:v3", "good");
    editAsBefore(0);
    expect(await davit(line)).toMatchObject({ code: 0, said: expect.stringContaining("edits of './a.conf' stay") });
  },
);
