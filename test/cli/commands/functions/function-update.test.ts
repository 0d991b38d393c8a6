// Tests the second deployment of a function: which settings it keeps, what it says about the others, and which earlier
// files it mounts.

import { randomBytes } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { FILE_VARIABLES, FILES_FOLDER, PREVIOUS_FILES_FOLDER } from "#core/model/functions/function-files.ts";
import { serve } from "#test/api/serving.ts";
import { type Files, writeProject } from "#test/function/running.ts";
import { argumentsOf } from "#test/remedies/commands.ts";
import { Harness } from "../../harness.ts";

const HELLO = 'export default { fetch: () => new Response("hello"), scheduled() {} };\n';

async function cluster(files: Files) {
  const { client, socketPath, backend } = await serve();
  const cwd = writeProject(files);
  const run = async (line: string, options: { cwd?: string; answers?: readonly string[] } = {}): Promise<string> => {
    const cli = new Harness({ client, cwd, stdin: "value", ...options });
    return `${await cli.run(...line.split(" "))}: ${cli.screen}`;
  };
  await run("secret create key -");
  const spec = async (name = "shop") => (await client("GET /v1/services/{ref}", { ref: `fn-${name}_${name}` })).spec;
  const contentsAt = async (target: string) => {
    const mount = (await spec()).template.container.mounts.find((each) => each.target === target);
    return mount?.kind === "folder" ? (mount.image ?? mount.parts.join()) : undefined;
  };
  const deploy: typeof run = (line, options) => run(`function deploy ${line} --detach`, options);
  const write = (path: string, text: string): void => writeFileSync(join(cwd, path), text);
  const followHint = async (said: string): Promise<string> => {
    const cli = new Harness({ client, cwd });
    const command = /run: (davit .*)/.exec(said)?.[1] ?? expect.fail(said);
    return `${await cli.run(...argumentsOf(command, { NEW: "NEW", URL: "URL", UTC: "UTC" }), "--detach")}: ${cli.screen}`;
  };
  const succeed = (): void => {
    const { deployment } = backend.model.state;
    for (const one of deployment.values()) deployment.set(one.id, { ...one, outcome: "succeeded" });
  };
  return { succeed, run, deploy, followHint, spec, contentsAt, write, images: join(dirname(socketPath), "images") };
}

const SETTINGS = [
  "--host a.test/x --sticky --publish 8081 -e A=$1=b -e B= --secret KEY=key --replicas 3 --memory 1g --cpus 0.5",
  "--host a.test --request-timeout 2m --max-body 1k --max 4 --min 2 --target-cpu 0.5",
  "--schedule @daily --timezone Europe/Berlin --idle 1m --network fn-other_default --files none",
  "--publish 8081 --data --backup /srv/backups --backup-schedule @hourly",
  "--publish 8081 --files extra.txt --assets site --fallback index.html",
];

test.each(SETTINGS)("after `function deploy %s`, the hint for one more variable keeps all the rest", async (flags) => {
  const { deploy, followHint } = await cluster({ "a.ts": HELLO, "extra.txt": "x", "site/index.html": "x" });
  await deploy("a.ts --name other --publish 9000");
  await deploy(`a.ts ${flags}`);
  expect(await followHint(await deploy("a.ts -e NEW=1"))).toMatch(/^0: (?!.*would lose)/s);
  expect(await deploy(`a.ts ${flags} -e NEW=1`)).toContain("nothing to change");
});

test.each([
  ["would drop settings", " --data", "--env NEW=1"],
  ["lacks --data", "", "--env NEW=1"],
])("the hint of an update that %s restores all, and shows no deployed value", async (_, data, newVariable) => {
  const { deploy, followHint } = await cluster({ "a.ts": HELLO });
  const flags = "--host a.test -e URL=hunter2 --data --backup /srv/backups";
  await deploy(`a.ts ${flags}`);
  const said = await deploy(`a.ts --host a.test -e NEW=1${data}`);
  expect(said).toContain(newVariable);
  expect(said).not.toContain("hunter2");
  await followHint(said);
  expect(await deploy(`a.ts ${flags} -e NEW=1`)).toContain("nothing to change");
});

test.each([
  ["--max 4 --target-cpu 0.5", "--replicas 2"],
  ["--replicas 2", "--max 4 --target-cpu 0.5"],
  ["--replicas 2", "--data"],
  ["-e A=1", "--secret A=key"],
])("the hint leaves out `%s` if the update has `%s`", async (before, after) => {
  const { deploy, followHint } = await cluster({ "a.ts": HELLO });
  await deploy(`a.ts --host a.test ${before}`);
  expect(await followHint(await deploy(`a.ts ${after}`))).toMatch(/^0: /);
});

test("--keep-env refuses a variable that the function never had", async () => {
  const { deploy } = await cluster({ "a.ts": HELLO });
  await deploy("a.ts --host a.test");
  expect(await deploy("a.ts --host a.test --keep-env TYPO")).toMatch(/^3: .*cannot keep the variable TYPO/s);
});

test.each([
  ["--backup /srv/backups", " --data", "rollback a"],
  ["--schedule @daily", "", "rollback a"],
  ["--replicas 3", "", "service rollback fn-a_a"],
])("a rollback restores a dropped variable, and names the dropped `%s`", async (flags, data, rollback) => {
  const { run, deploy, spec, succeed } = await cluster({ "a.ts": HELLO });
  await deploy(`a.ts --host a.test -e A=1 ${flags}${data}`);
  succeed();
  await deploy(`a.ts --host a.test${data} --yes`);
  expect(await deploy(`a.ts --host a.test${data}`)).toContain("nothing to change");
  expect(await run(`${rollback} --detach`)).toContain(`which the update dropped. Deploy it with ${flags} `);
  expect((await spec("a")).template.container.env["A"]).toBe("1");
});

test.each(SETTINGS)("after `function deploy %s`, an update without flags changes only the code", async (flags) => {
  const { deploy, write } = await cluster({ "a.ts": HELLO, "extra.txt": "x", "site/index.html": "x" });
  await deploy("a.ts --name other --publish 9000");
  expect(await deploy(`a.ts ${flags}`)).toMatch(/^0: /);
  expect(await deploy("a.ts")).toContain("nothing to change");
  write("a.ts", HELLO.replace("hello", "new"));
  expect(await deploy("a.ts")).toContain("code of a.ts changed");
  expect(await deploy(`a.ts ${flags}`)).toContain("nothing to change");
});

test("an update without flags keeps changes by `davit service`, and follows the edits of a Wrangler file", async () => {
  const wrangler = (vars: object): string => JSON.stringify({ main: "a.ts", vars });
  const { run, deploy, spec, write } = await cluster({
    "a.ts": HELLO,
    "wrangler.json": wrangler({ A: 1, B: 1, C: 1 }),
  });
  await deploy(". --publish 8081 -e B=flag");
  await run("service scale fn-shop_shop=4 --detach");
  write("wrangler.json", wrangler({ A: 2, B: 2 }));
  expect(await deploy(".")).toContain("~A -C");
  expect(await spec()).toMatchObject({
    mode: { replicas: 4 },
    template: { container: { env: { A: "2", B: "flag" } } },
  });
});

test("an update with flags names what goes away, and asks on a terminal", async () => {
  const { deploy } = await cluster({ "a.ts": HELLO });
  await deploy("a.ts --host a.test --secret KEY=key -e A=1 --replicas 3");
  const losses = "a would lose the secret key in KEY, the variable A, 2 of 3 replicas";
  expect(await deploy("a.ts --host a.test", { answers: ["n"] })).toMatch(new RegExp(`^4: .*${losses}`, "s"));
  expect(await deploy("a.ts --host a.test --yes")).toMatch(new RegExp(`^0: .*${losses}.*variables -KEY`, "s"));
  expect(await deploy("a.ts --publish 8081 --sticky")).toContain("--sticky needs --host");
});

test("another folder gets a function's settings only if the function is named", async () => {
  const { deploy } = await cluster({ "index.html": "one" });
  expect(await deploy(".")).toContain("nothing could call it");
  await deploy(". --publish 8081");
  const cwd = writeProject({ "index.html": "two" });
  expect(await deploy(".", { cwd })).toMatch(/^2: .*add --name shop once/s);
  expect(await deploy(". --name shop", { cwd })).toContain("files changed");
});

test("the cluster cannot make an update publish a folder outside the project", async () => {
  const { deploy } = await cluster({ "a.ts": HELLO, "../outside/a.txt": "x" });
  await deploy("a.ts --publish 8081 --assets ../outside");
  expect(await deploy("a.ts")).toMatch(/^2: .*not a visible folder of this project/s);
});

test.each([
  ["", "nothing to change"],
  [", files: [extra.txt]", "deploy it once with all its flags"],
])("a function without recorded flags is updated without flags unless files would go (%s)", async (keys, said) => {
  const compose = `{name: fn-a, services: {a: {ports: ["8081:8080"], x-davit: {function: {file: a.ts${keys}}}}}}`;
  const { run, deploy } = await cluster({ "a.ts": HELLO, "extra.txt": "x", "compose.yaml": compose });
  await run("deploy --detach");
  expect(await deploy("a.ts")).toContain(said);
});

test.each([10, 2_000_000])(
  "a site of %d bytes keeps its previous files until its files change again",
  async (bytes) => {
    const { deploy, write, contentsAt } = await cluster({ "index.html": "one", film: randomBytes(bytes) });
    await deploy(". --publish 8081");
    const first = await contentsAt(FILES_FOLDER);
    write("index.html", "two");
    expect(await deploy(".")).toContain("the previous assets stay");
    expect(await deploy(".")).toContain("nothing to change");
    await deploy(". --publish 8081 -e A=1");
    expect(await contentsAt(PREVIOUS_FILES_FOLDER)).toBe(first);
  },
);

test("previous files are not mounted if they were not public, or if the coordinator has lost them", async () => {
  const files = { "a.ts": HELLO, "site/index.html": "one", "site/film": randomBytes(2_000_000) };
  const { deploy, write, contentsAt, images } = await cluster(files);
  await deploy("a.ts --name shop --publish 8081 --files site");
  for (const page of ["two", "three"]) {
    write("site/index.html", page);
    expect(await deploy("a.ts --name shop --publish 8081 --assets site")).toMatch(/^0: /);
    expect(await contentsAt(PREVIOUS_FILES_FOLDER)).toBeUndefined();
    for (const path of new Bun.Glob("**").scanSync({ cwd: images, absolute: true })) rmSync(path);
  }
});

test("a deployment names the files and rules that have no effect", async () => {
  const site = { "dist/index.html": "x", "dist/_redirects": "/a /b\n/api/* https://a.test/:splat 200" };
  const { deploy } = await cluster({ ...site, "package.json": "{}", "vercel.json": "{}", _headers: "" });
  const said = await deploy("dist --publish 8081");
  for (const text of ["../vercel.json is not read", "../_headers is not read", "line 2 of _redirects has no effect"])
    expect(said).toContain(text);
});

test.each(["function deploy . --env-file env.production --publish 8081", "deploy"])(
  "after `%s`, an update with --start auto works, and no update sends the file of variables",
  async (first) => {
    const { run, deploy, write, spec } = await cluster({
      "package.json": "{}",
      "server.js": HELLO,
      "env.production": "A=1",
      "compose.yaml":
        '{name: fn-shop, services: {shop: {ports: ["8081:8080"], env_file: env.production, x-davit: {function: {file: ., start: bundle}}}}}',
    });
    await run(`${first} --detach`);
    expect(await deploy(". --start auto")).toMatch(/^0: /);
    expect((await spec()).template.container.env).toMatchObject({ A: "1", [FILE_VARIABLES.start]: "auto" });
    write("env.production", "A=2");
    expect(await deploy(".")).toContain("nothing to change");
    expect(await deploy(". --publish 8081 -e A=1")).toContain("nothing to change");
  },
);

test("a project is sent without the Compose files and variables of its stack", async () => {
  const files = {
    "stack.yml": "include: [part.yml]",
    "part.yml": "services: {shop: {x-davit: {function: {file: ., start: auto}}}}",
    vars: "A=1",
  };
  const { run, write } = await cluster({ ...files, "package.json": "{}", "server.js": HELLO });
  await run("deploy -f stack.yml --env-file vars --detach");
  for (const [path, text] of Object.entries(files)) write(path, `${text}\n# edited`);
  expect(await run("deploy -f stack.yml --env-file vars --detach")).toContain("nothing to change");
});

test.each([
  ["--data --backup /srv/backups", " --data", "its backups"],
  ["--schedule @daily --host b.test/x --publish 8081", "", "its schedule, the route b.test/x, the port 8081"],
  ["--memory 512m --idle 1m --cpus 1 --max-body 1k", "", "256 MiB of its memory limit, --idle, --cpus, --max-body"],
])("an update that forgets `%s` names the loss", async (flags, kept, losses) => {
  const { deploy } = await cluster({ "a.ts": HELLO });
  await deploy(`a.ts --host a.test ${flags}`);
  expect(await deploy(`a.ts --host a.test ${flags}`)).not.toContain("would lose");
  expect(await deploy(`a.ts --host a.test${kept} --yes`)).toContain(`a would lose ${losses}\n`);
  expect(await deploy(`a.ts --host a.test${kept}`)).not.toContain("would lose");
});

test("an update with flags names the options that a Compose file gave to a route", async () => {
  const route = "{host: a.test, deny: [192.0.2.1], rate_limit: {requests: 5, per: 1s}, tls: internal}";
  const compose = `{name: fn-a, services: {a: {x-davit: {function: a.ts, ingress: [${route}]}}}}`;
  const { run, deploy } = await cluster({ "a.ts": HELLO, "compose.yaml": compose });
  expect(await run("deploy --detach")).toMatch(/^0: /);
  expect(await deploy("a.ts --host a.test", { answers: ["n"] })).toMatch(
    /^4: .*would lose deny and rate_limit and tls of the route a.test/s,
  );
  expect(await deploy("a.ts --host b.test")).toContain("would lose the route a.test/ with deny and");
});

test("the hint for an update without an address has the function's present addresses", async () => {
  const { deploy } = await cluster({ "a.ts": HELLO });
  const flags = "--host a.test --host b.test/x --publish 8081";
  await deploy(`a.ts ${flags}`);
  expect(await deploy("a.ts --data")).toContain(`davit function deploy a.ts ${flags} --data\n`);
});

test("a site whose build lacks public/_headers is told to build again", async () => {
  const { deploy } = await cluster({ "package.json": "{}", "dist/index.html": "x", "public/_headers": "" });
  expect(await deploy(". --publish 8081")).toContain(" public/_headers is not in the build");
});

const PROJECT = { "package.json": "{}", "server.js": HELLO };

test.each(["auto", "bundle"])("a function with --start %s moves to a Compose file as it is", async (start) => {
  const service = '{ports: ["8081:8080"], x-davit: {function: {file: ., data: data}}}';
  const compose = `{name: fn-shop, services: {shop: ${service}}, volumes: {data: {}}}`;
  const { run, deploy, spec } = await cluster({ ...PROJECT, "compose.yaml": compose });
  await deploy(`. --publish 8081 --data --start ${start}`);
  const { template } = await spec();
  expect(await run("deploy --detach")).toMatch(/^0: /);
  const moved = (await spec()).template;
  expect(moved.container.env).toEqual(template.container.env);
  expect(moved.container.mounts).toContainEqual(expect.objectContaining({ volume: "fn-shop_data" }));
});

test("a Compose file sends a new project as it is, and leaves a deployed bundle of it unchanged", async () => {
  const compose = "name: fn-shop\nservices:\n  old: {x-davit: {function: {file: ., start: bundle}}}\n";
  const { run, write, spec } = await cluster({ ...PROJECT, "compose.yaml": compose });
  await run("deploy --detach");
  write("compose.yaml", `${compose.replace(", start: bundle", "")}  shop: {x-davit: {function: .}}`);
  await run("deploy shop --detach");
  expect((await spec()).template.container.env[FILE_VARIABLES.start]).toBe("auto");
  expect(await run("deploy --detach")).toContain("nothing to change");
});

test("a Compose file bundles a new project that cannot be sent whole", async () => {
  const compose = "{name: fn-shop, services: {shop: {x-davit: {function: {file: ., files: false}}}}}";
  const { run, spec } = await cluster({ ...PROJECT, "compose.yaml": compose });
  expect(await run("deploy --detach")).toMatch(/^0: /);
  expect((await spec()).template.container.env).not.toHaveProperty(FILE_VARIABLES.start);
});

test("a Compose file with a project is checked without a coordinator", async () => {
  const cwd = writeProject({ ...PROJECT, "compose.yaml": "services: {shop: {x-davit: {function: .}}}" });
  const cli = new Harness({ cwd });
  expect(await cli.run("stack", "config")).toBe(0);
  expect(cli.screen).not.toContain("bundled");
});

test("Next.js in a Compose file gets its own default memory limit, whatever it had before", async () => {
  const compose = "{name: fn-shop, services: {shop: {mem_limit: 256m, x-davit: {function: .}}}}";
  const build = { "package.json": '{"dependencies": {"next": "1"}}', ".next/standalone/server.js": HELLO };
  const { run, write, spec } = await cluster({ ...build, "compose.yaml": compose });
  await run("deploy --detach");
  write("compose.yaml", compose.replace("mem_limit: 256m, ", ""));
  await run("deploy --detach");
  expect((await spec()).template.resources.limits.memoryBytes).toBe(512 * 2 ** 20);
});

test.each([
  ["--replicas 3", "--replicas 1"],
  ["--max 4 --target-cpu 0.5", "--replicas 2"],
  ["--memory 1g", "--memory 512m"],
  ["--publish 8081", "--publish 8082"],
])("an update from `%s` to `%s` names its change, and is no danger", async (before, after) => {
  const { deploy } = await cluster({ "a.ts": HELLO });
  await deploy(`a.ts --host a.test ${before}`);
  expect(await deploy(`a.ts --host a.test ${after}`)).toMatch(/^0: (?!.*danger)/s);
});
