// Tests what `davit export --compose` writes, and what it refuses.

import { chmodSync, existsSync, readlinkSync, statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { createClient } from "#client/client.ts";
import { deploy, refusal } from "#test/api/serving.ts";
import { localFolder } from "#test/cli/local-project.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { deployedProject } from "./exporting.ts";

const OWN_FILES = ["compose.yaml", "davit-export/README.md", "davit-export/load.sh"];

test("an export of overrides, includes and extends names its variables and secrets, and changes nothing", async () => {
  const supplied = {
    ".env": "PASSWORD=hunter2\nROUTER=hunter3\nTOKEN=hunter4\nCONF=hunter5",
    "web.env": "API_KEY=hunter6",
    "key.txt": "hunter7",
  };
  const { exportTo, backend } = await deployedProject("", {
    ...supplied,
    "compose.yaml": `name: shop
include: [db/compose.yaml]
services:
  web:
    extends: { file: base/base.yaml, service: base }
    environment: ["PASSWORD=\${PASSWORD}", "PRICE=5$$", TOKEN]
    labels: ["router.\${ROUTER}=on"]
    env_file: web.env
    label_file: web.labels
    depends_on: [db]
    secrets: [key]
    configs: [site, inline]
secrets: { key: { file: key.txt } }
configs: { site: { file: site.conf }, inline: { content: "password \${PASSWORD}" } }`,
    "compose.override.yaml": `services:
  web: { environment: { LEVEL: "\${LEVEL:-info}" }, labels: { a: 1.10 }, depends_on: { cache: { condition: service_started } } }
  cache: { image: cache:1 }`,
    "base/base.yaml": 'services: { base: { image: "web:${TAG:-1}", volumes: ["./start.sh:/start.sh:ro"] } }',
    "base/start.sh": "start",
    "db/compose.yaml": 'services: { db: { image: db:1, volumes: ["./${CONF}/my.cnf:/my.cnf:ro"] } }',
    "db/hunter5/my.cnf": "tuned",
    "site.conf": "site",
    "web.labels": "team=shop",
  });
  const { said, paths, read, write, changes, cwd } = await exportTo();
  expect(paths).toEqual([...OWN_FILES, "base/start.sh", "db/hunter5/my.cnf", "site.conf", "web.labels"].sort());
  expect(read("compose.yaml") + said).not.toContain("hunter");
  expect(paths.map(read).join()).not.toMatch(/hunter[^5]/);
  expect(parse(read("compose.yaml")).services.web).toMatchObject({
    image: "web:${TAG:-1}",
    environment: { PASSWORD: "${PASSWORD}", PRICE: "5$$", TOKEN: null, LEVEL: "${LEVEL:-info}" },
    labels: ["router.${ROUTER}=on", "a=1.10"],
    depends_on: { db: { condition: "service_started" } },
  });
  expect(said).toContain("the variables CONF, PASSWORD, ROUTER, TOKEN, in .env");
  expect(said).toContain("the env_file of web, web.env, with API_KEY");
  expect(said).toContain("the secret key, in the file key.txt");
  expect(said).not.toContain("warning");
  expect([".", ...paths].map((path) => statSync(join(cwd, path)).mode & 0o777)).toEqual([
    0o700,
    ...paths.map(() => 0o600),
  ]);
  for (const [path, text] of Object.entries(supplied)) write(path, text);
  expect(await changes()).toEqual([]);
  expect(
    JSON.stringify([...backend.model.state.secretValue.values(), ...backend.model.state.deployment.values()]),
  ).not.toMatch(/router|my\.cnf/);
});

test("an export has small, large and writable folders with their programs, links and edits", async () => {
  const large = Object.fromEntries(Array.from({ length: 201 }, (_, index) => [`large/${index}`, `file ${index}`]));
  const mounts = '["./small:/small:ro", "./large:/large:ro", "./src:/src", "./settings.json:/settings.json"]';
  const files = { ...large, "small/run": "#!", "src/index.php": "first", "settings.json": "{}" };
  const {
    cwd: project,
    write,
    must,
    exportTo,
  } = await deployedProject(`web: {image: web:1, volumes: ${mounts}}`, files, "");
  chmodSync(join(project, "small/run"), 0o755);
  symlinkSync("run", join(project, "small/link"));
  await must("deploy");
  write("src/index.php", "edited");
  await must("deploy");
  const { cwd, read, changes } = await exportTo();
  expect(["large/200", "src/index.php", "settings.json"].map(read)).toEqual(["file 200", "edited", "{}"]);
  expect(statSync(join(cwd, "small/run")).mode & 0o777).toBe(0o700);
  expect(readlinkSync(join(cwd, "small/link"))).toBe("run");
  expect(await changes()).toEqual([]);
});

test("files above the project or in the home folder stay inside the export, and keep their paths", async () => {
  const compose = 'name: shop\nservices: {web: {image: web:1, volumes: ["../../a.conf:/a:ro", "~/b.conf:/b:ro"]}}';
  const { cwd, must, exportTo } = await deployedProject(
    "",
    { "x/y/compose.yaml": compose, "a.conf": "a", "me/b.conf": "b" },
    "",
  );
  const env = { HOME: join(cwd, "me") };
  await must("deploy", { cwd: join(cwd, "x/y"), env });
  const { paths, said, changes } = await exportTo();
  expect(paths).toEqual(
    expect.arrayContaining(["a.conf", "davit-export/outside/home/b.conf", "project/project/compose.yaml"]),
  );
  expect(said).toContain("~/b.conf is outside the project: copy davit-export/outside/home/b.conf there");
  expect(await changes("project/project", env)).toEqual([]);
});

test("env files and secrets are not written, even if their folder is mounted", async () => {
  const { exportTo } = await deployedProject("", {
    "compose.yaml": `name: shop
services: { web: { image: web:1, env_file: conf/web.env, secrets: [key], volumes: [".:/app:ro", "./.env:/.env:ro"] } }
secrets: { key: { file: ./conf/key } }`,
    ".env": "A=hunter",
    "conf/web.env": "B=hunter",
    "conf/key": "hunter",
    "conf/site": "site",
  });
  const { paths, read, said } = await exportTo();
  expect(read("conf/site")).toBe("site");
  expect(paths.filter((path) => read(path).includes("hunter"))).toEqual([]);
  expect(said).toContain("./conf/key is mounted, but not written");
});

test("a link in a mounted folder cannot lead a later file out of the export", async () => {
  const service = 'web: {image: web:1, volumes: ["./a:/a:ro", "./a/link/file:/file:ro"]}';
  const { cwd, must, exportTo } = await deployedProject(service, { "a/other": "" }, "");
  symlinkSync(localFolder({ file: "planted" }).cwd, join(cwd, "a/link"));
  await must("deploy");
  const target = readlinkSync(join(cwd, "a/link"));
  await Bun.file(join(target, "file")).delete();
  const { said } = await exportTo();
  expect(existsSync(join(target, "file"))).toBe(false);
  expect(said).toContain("./a/link/file");
});

test("viewers and the tokens of other stacks are refused, and a confined token gets its own stack", async () => {
  const { clientOf, exportTo, client, url } = await deployedProject(
    'web: {image: web:1, volumes: ["./release:/r:ro"]}',
  );
  for (const other of [await clientOf("viewer"), await clientOf("deployer", "blog")]) {
    expect(await exportTo("", { client: other })).toMatchObject({
      code: 1,
      paths: [],
      said: expect.stringMatching(/permission denied|only for|stack blog/),
    });
    for (const archive of [other.exportStackImage("shop", "x"), other.exportStackData("shop", 1)])
      expect((await refusal(Array.fromAsync(archive))).code).toBe("forbidden");
  }
  const confinedTo = async (stack: string) => {
    const { token } = await client("POST /v1/tokens", {
      body: { name: stack, role: "deployer", stack, confined: true },
    });
    return { client: createClient({ kind: "url", url, token }) };
  };
  expect((await exportTo("", await confinedTo("shop"))).read("release")).toBe("one");
  expect((await exportTo("", await confinedTo("blog"))).paths).toEqual([]);
});

test("a confined token cannot export a stack that has settings without a grant", async () => {
  const { exportTo, client, url } = await deployedProject("web: {image: web:1, privileged: true}");
  const { token } = await client("POST /v1/tokens", {
    body: { name: "t", role: "deployer", stack: "shop", confined: true },
  });
  expect(await exportTo("", { client: createClient({ kind: "url", url, token }) })).toMatchObject({
    code: 1,
    said: expect.stringContaining("privileged"),
    paths: [],
  });
});

test.each([
  ["--compose --name shop -o .", "it is not empty"],
  ["--compose --name shop -o release", "cannot write release"],
  ["--compose --name blog -o out", "there is no stack 'blog'"],
  ["--compose -o out", "needs --name"],
  ["--compose --name shop", "needs --output"],
  ["--compose --kubernetes", "needs one format"],
  ["--kubernetes --data", "has no data"],
  ["--compose --name shop -o out --profile a --volume-size 1Gi", "cannot use --profile, --volume-size"],
])("`davit export %s` is refused", async (flags, message) => {
  const { davit, cwd } = await deployedProject("web: {image: web:1}");
  const { code, said } = await davit(`export ${flags}`);
  expect([code === 0, said]).toEqual([false, expect.stringContaining(message)]);
  expect([existsSync(join(cwd, "out")), existsSync(join(cwd, "release"))]).toEqual([false, true]);
});

test("a file that is too large to keep is deployed with a warning, and the API refuses to keep it", async () => {
  const text = "x".repeat(1_100_000);
  const compose = `name: shop\nx-notes: ${text}\nservices: {web: {image: web:1}}`;
  const { must, exportTo, client } = await deployedProject("", { "compose.yaml": compose }, "");
  expect(await must("deploy")).toContain("the cluster does not keep it");
  expect((await exportTo()).said).toContain("the cluster has no Compose file of it");
  const composeFile = {
    text,
    variables: [],
    conflictingVariables: [],
    configFiles: {},
    labelFiles: {},
    privateFiles: [],
  };
  const spec = { ...stackOf("blog", [serviceOf("blog", "web")]), composeFile };
  expect((await refusal(deploy(client, spec))).code).toBe("too_large");
});

test("an export names profiles, and a variable with two values in included files", async () => {
  const { exportTo } = await deployedProject(
    "",
    {
      "compose.yaml": "name: shop\ninclude: [a/c.yaml, b/c.yaml]",
      "a/c.yaml": 'services: {a: {image: "a:${TAG}", profiles: [full]}, tool: {image: t:1, profiles: [tools]}}',
      "a/.env": "TAG=1",
      "b/c.yaml": 'services: {b: {image: "b:${TAG}"}}',
      "b/.env": "TAG=2",
    },
    "deploy --profile full",
  );
  const { said } = await exportTo();
  expect(said).toContain("COMPOSE_PROFILES=full\n");
  expect(said.match(/warning.*/g)).toEqual([expect.stringContaining("TAG had several values")]);
});
