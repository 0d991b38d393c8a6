// Tests that two projects with the same folder name cannot take each other's stack, and that copies of one project can.

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createClient } from "#client/client.ts";
import { listOf } from "#core/model/lists.ts";
import { serve } from "#test/api/serving.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

const SHOP_REMOTE = "git@git.example.org:acme/shop.git";

function composeFile({ app = "web", tag = "v1", more = "" } = {}): string {
  return `services:\n  ${app}: { image: web:${tag}, ${more} }\n  db: { image: db:v1, volumes: [data:/d] }\nvolumes: { data: {} }\n`;
}

function route(host: string): string {
  return `x-davit: { ingress: [{ host: ${host}, port: 80 }] }`;
}

async function setUp() {
  const { backend, client, url } = await serve();
  const root = realpathSync(mkdtempSync(join(tmpdir(), "davit-projects-")));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };
  const setRemotes = (folder: string, remotes: Readonly<Record<string, string>>): void =>
    write(
      `${folder}/.git/config`,
      Object.entries(remotes)
        .map(([name, address]) => `[remote "${name}"]\n\turl = ${address}\n`)
        .join(""),
    );
  const davit = async (folder: string, line: string, options: HarnessOptions = {}) => {
    const cli = new Harness({ client, cwd: join(root, folder), env: { PATH: "/no-git" }, ...options });
    return { code: await cli.run(...line.split(" ")), said: cli.screen, stdout: cli.stdout, asked: cli.asked };
  };
  const deploy = async (folder: string, text = composeFile(), options: HarnessOptions = {}): Promise<number> => {
    write(`${folder}/compose.yaml`, text);
    return (await davit(folder, "deploy -d", options)).code;
  };
  const forgetProjects = (): void => backend.model.state.stackProject.clear();
  return { backend, client, url, root, write, setRemotes, davit, deploy, forgetProjects };
}

test("no command of another project changes the stack, and the suggested name deploys it beside the first", async () => {
  const { deploy, davit, backend } = await setUp();
  await deploy("shop/docker");
  const before = [...backend.model.state.service.values()];
  expect(await deploy("blog/docker", composeFile({ tag: "v2" }))).toBe(4);
  const lines = [
    "deploy db",
    "deploy --remove-orphans",
    "down",
    "down -v -y",
    "down db",
    "stop",
    "restart",
    "run db sh",
    "stack rollback",
    "start",
    "exec db psql",
    "cp compose.yaml db:/",
    "port-forward db 5432",
    "scale web=3",
    "service exec db.1 psql",
    ...["update --force", "rollback", "restart", "maintenance on", "rm"].map((verb) => `service ${verb} web`),
    ...["pause", "resume", "abort", "promote"].map((verb) => `rollout ${verb} web`),
    ...["run", "cancel", "suspend", "resume"].map((verb) => `job ${verb} web`),
  ];
  for (const line of lines)
    expect({ line, ...(await davit("blog/docker", line)) }).toMatchObject({
      line,
      code: 4,
      said: expect.stringContaining("shop/docker"),
    });
  for (const line of ["deploy", "down -v"]) expect((await davit("blog/docker", line, { answers: ["n"] })).code).toBe(4);
  expect([...backend.model.state.service.values()]).toEqual(before);
  const advice = { code: 0, said: expect.stringContaining("add --name blog,") };
  expect(await davit("blog/docker", "deploy --dry-run")).toMatchObject(advice);
  expect((await davit("blog/docker", "deploy -d --name blog")).code).toBe(0);
  expect(await davit("blog/docker", "deploy --dry-run")).toMatchObject(advice);
  await deploy("other/blog/docker", composeFile({ tag: "v2" }));
  expect((await davit("other/blog/docker", "deploy")).said).toContain("--name blog-2,");
});

test("another project can read the stack, and change it with the full name that the refusal gives", async () => {
  const { deploy, davit } = await setUp();
  await deploy("shop/docker");
  await deploy("blog/docker", composeFile({ tag: "v2" }));
  for (const line of ["exec web sh", "scale --detach web=3"])
    expect((await davit("blog/docker", line)).said).toContain("write docker_web instead of web");
  for (const line of ["ps", "service ps web", "rollout history web", "scale --detach docker_web=3"])
    expect(await davit("blog/docker", line)).toMatchObject({ code: 0 });
  expect((await davit("shop/docker", "scale --detach web=2")).code).toBe(0);
});

test("a confirmation or a name gives the stack to the other project", async () => {
  const { deploy, davit } = await setUp();
  await deploy("shop/docker");
  expect(await deploy("blog/docker", composeFile({ tag: "v2" }), { answers: ["y"] })).toBe(0);
  expect(await deploy("shop/docker")).toBe(4);
  expect((await davit("shop/docker", "deploy -d --name docker")).code).toBe(0);
  expect(await deploy("shop/docker", composeFile({ app: "renamed" }))).toBe(0);
  expect((await davit("blog/docker", "stop -d docker_db")).code).toBe(0);
});

test("the volumes of a removed stack stay its project's until they are deleted", async () => {
  const { deploy, davit } = await setUp();
  await deploy("shop/docker");
  await davit("shop/docker", "down --detach");
  expect(await deploy("blog/docker")).toBe(4);
  expect((await davit("blog/docker", "down -v --detach")).code).toBe(4);
  expect((await davit("shop/docker", "down -v --detach")).code).toBe(0);
  expect(await deploy("blog/docker")).toBe(0);
});

test.each([
  [SHOP_REMOTE, "https://ci:s3cret@git.example.org/Acme/shop/"],
  [
    "https://ci:s3cret/@s3cret@git.example.org/acme/shop.git?token=s3cret",
    "ssh://git@ssh.example.org:443/acme/shop.git",
  ],
  [SHOP_REMOTE, "work:acme/shop"],
  ["git@ssh.example.org:v3/acme/web/shop", "https://s3cret@example.org/acme/web/_git/shop"],
])("checkouts of %s and %s are one project, and no credential is stored", async (first, second) => {
  const { deploy, setRemotes, backend } = await setUp();
  setRemotes("shop", { origin: first });
  setRemotes("job-1", { origin: second });
  await deploy("shop/docker");
  expect(await deploy("job-1/docker", composeFile({ app: "renamed" }))).toBe(0);
  expect(JSON.stringify(listOf(backend.model.state, "stackProject"))).not.toContain("s3cret");
});

test("forks are one project, but two folders of a repository and two repositories from one template are not", async () => {
  const { deploy, setRemotes } = await setUp();
  setRemotes("shop", { template: "host:template", origin: SHOP_REMOTE });
  setRemotes("blog", { template: "host:template", origin: "host:acme/blog" });
  await deploy("shop/docker");
  expect([await deploy("blog/docker"), await deploy("shop/admin/docker")]).toEqual([4, 4]);
  for (const user of ["ann", "bob"]) {
    setRemotes(user, { origin: `host:${user}/shop`, upstream: SHOP_REMOTE });
    expect(await deploy(`${user}/docker`, composeFile({ app: user }))).toBe(0);
  }
});

test("a project stays the same when it gains Git, a worktree, a shallow clone and a remote", async () => {
  const { deploy, root, setRemotes } = await setUp();
  const git = (line: string) => execFileSync("git", line.split(" "), { cwd: join(root, "shop"), stdio: "ignore" });
  await deploy("shop/docker");
  git("init");
  git("-c user.name=a -c user.email=a@example.org commit --allow-empty -m a");
  git("worktree add ../feature");
  git(`clone --depth 1 file://${root}/shop ../clone`);
  for (const app of ["feature", "clone"]) expect(await deploy(`${app}/docker`, composeFile({ app }))).toBe(0);
  git(`remote add origin ${SHOP_REMOTE}`);
  setRemotes("ci", { origin: SHOP_REMOTE });
  for (const app of ["shop", "ci", "feature"]) expect(await deploy(`${app}/docker`, composeFile({ app }))).toBe(0);
});

test.each([
  ["has the same project name", "copy/shop/docker", {}, { tag: "v2" }, 0],
  ["changes nothing", "copy/docker", {}, {}, 0],
  ["keeps a route", "copy/docker", { more: route("a.test") }, { app: "renamed", more: route("a.test") }, 0],
  ["has other routes", "copy/shop/docker", { more: route("a.test") }, { more: route("b.test") }, 4],
  ["has other ports", "copy/shop/docker", { more: 'ports: ["81:80"]' }, { more: 'ports: ["82:80"]' }, 4],
  ["lacks a service", "copy/shop/docker", {}, { app: "blog" }, 4],
])("without Git, the contents decide about a folder that %s", async (_, folder, first, second, code) => {
  const { deploy } = await setUp();
  expect(await deploy("shop/docker", composeFile(first))).toBe(0);
  expect(await deploy(folder, composeFile(second))).toBe(code);
});

test("a stack without a record is compared by its services, and gets its record without any other change", async () => {
  const { deploy, davit, forgetProjects, backend } = await setUp();
  await deploy("shop/docker");
  forgetProjects();
  const before = [...backend.model.state.service.values()];
  expect(await deploy("blog/docker", composeFile({ app: "blog" }))).toBe(4);
  expect((await davit("blog/docker", "down -v")).code).toBe(4);
  expect((await davit("shop/docker", "deploy -d")).said).toContain("nothing to change");
  expect([...backend.model.state.service.values()]).toEqual(before);
  expect(await deploy("blog/docker", composeFile({ tag: "v2" }))).toBe(4);
});

test("a client that sends no project leaves the record as it is", async () => {
  const { deploy, davit, client } = await setUp();
  await deploy("shop/docker");
  const { stack: body } = JSON.parse((await davit("shop/docker", "stack config --json")).stdout);
  await client("PUT /v1/stacks/{name}", { name: "docker", body });
  expect(await deploy("blog/docker", composeFile({ tag: "v2" }))).toBe(4);
});

test("a confined token records and reads only the projects of its own stacks", async () => {
  const { deploy, davit, url } = await setUp();
  await deploy("private");
  const token = (await davit(".", "token create ci --stack docker --role deployer --confined")).stdout.trim();
  const client = createClient({ kind: "url", url, token });
  expect(await deploy("shop/docker", composeFile(), { client })).toBe(0);
  expect(await deploy("blog/docker", composeFile({ tag: "v2" }), { client })).toBe(4);
  await expect(client("GET /v1/stacks/{name}/project", { name: "private" })).rejects.toThrow("no project");
});

test.each([true, false])("only its own project updates a site named dist (recorded: %s)", async (isRecorded) => {
  const { write, davit, forgetProjects } = await setUp();
  for (const name of ["shop", "blog"]) write(`${name}/dist/index.html`, name);
  const deploy = (name: string, host = `${name}.test`) => davit(name, `function deploy dist --detach --host ${host}`);
  await deploy("shop");
  if (!isRecorded) forgetProjects();
  expect(await deploy("blog")).toMatchObject({ code: 4, said: expect.stringContaining("add --name blog.") });
  write("shop/dist/index.html", "new");
  expect((await deploy("shop")).said).toContain("~ service fn-dist_dist");
  expect((await deploy("shop", "shop.test --host store.test")).code).toBe(0);
});

test.each(["", 'ports: ["81:80"]'])("a script can deploy each release from a new folder (%s)", async (more) => {
  const { deploy, davit } = await setUp();
  for (const tag of ["101", "102"])
    expect(await deploy(`shop/releases/${tag}/app`, composeFile({ tag, more }))).toBe(0);
  expect(await deploy("blog/releases/7/app", composeFile({ app: "blog" }))).toBe(4);
  expect((await davit("blog/releases/7/app", "deploy")).said).toContain("--name blog,");
  await davit("shop/releases/102/app", "down --detach");
  expect(await deploy("shop/releases/103/app", composeFile({ app: "renamed" }))).toBe(0);
});

test.each([route("a.test"), 'ports: ["81:80"]'])("a transferred repository is recognized by its %s", async (more) => {
  const { deploy, setRemotes } = await setUp();
  for (const tag of ["old", "new"]) {
    setRemotes(tag, { origin: `host:${tag}/shop` });
    expect(await deploy(`${tag}/docker`, composeFile({ tag, more }))).toBe(0);
  }
});

test("equal services and ports make any folder a copy, unless it runs other images", async () => {
  const { deploy } = await setUp();
  const more = 'ports: ["81:80"]';
  for (const tag of ["tmp.x", "tmp.y"]) expect(await deploy(`${tag}/app`, composeFile({ tag, more }))).toBe(0);
  expect(await deploy("blog/app", composeFile({ more }).replace("web:v1", "ghost"))).toBe(4);
});

test("--yes agrees to another domain for a stack without a record, but not to another program", async () => {
  const { deploy, davit, write, forgetProjects } = await setUp();
  await deploy("shop/docker", composeFile({ more: route("a.test") }));
  forgetProjects();
  const file = composeFile({ tag: "v2", more: route("b.test") });
  expect(await deploy("blog/docker", file.replace("web:v2", "ghost"))).toBe(4);
  write("shop/docker/compose.yaml", file);
  expect((await davit("blog/docker", "deploy -d --yes")).code).toBe(4);
  expect(await davit("shop/docker", "deploy -d --yes")).toMatchObject({
    code: 0,
    said: expect.stringContaining("serves a.test"),
  });
});
