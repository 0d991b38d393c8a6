// Tests that a stack does not silently get the values of other env files, and that -p selects it in all daily commands.

import { rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { localFolder, localProject } from "../../local-project.ts";

const FILES = { ".env": "DB=production", ".env.staging": "DB=staging\nCOMPOSE_PROJECT_NAME=staging" };
const OTHER_FILES = "staging was deployed with .env.staging, but this command reads .env\n";

async function twoStacks(keys = "environment: {DB: $DB}") {
  const project = await localProject(`web: {image: web:v1, ${keys}}`, FILES);
  for (const line of ["deploy -d", "deploy -d --env-file .env.staging"])
    expect(await project.davit(line)).toMatchObject({ code: 0 });
  return project;
}

test.each(["deploy -d -p staging", "run -p staging web true"])(
  "`davit %s` asks before it uses other env files",
  async (line) => {
    const { davit, container } = await twoStacks();
    const { code, said, asked } = await davit(line, { answers: ["n"] });
    expect([code, asked.length]).toEqual([4, 1]);
    expect(said).toContain(`${OTHER_FILES}  hint: to keep those values, use --env-file .env.staging`);
    expect((await container("staging_web")).env).toEqual({ DB: "staging" });
  },
);

test("with --yes, other env files cause no question", async () => {
  const { davit } = await twoStacks();
  expect(await davit("deploy -d -p staging --yes", { answers: ["n"] })).toMatchObject({ code: 0, asked: [] });
});

test("a script is refused other env files, and a dry run shows that", async () => {
  const { davit } = await twoStacks();
  const said = expect.stringContaining(OTHER_FILES);
  for (const line of ["run -p staging web true", "deploy -p staging -d web", "deploy -p staging -d"])
    expect(await davit(line)).toMatchObject({ code: 4, said });
  expect(await davit("deploy -p staging --dry-run")).toMatchObject({ code: 0, said });
  expect(JSON.parse((await davit("deploy -p staging --dry-run --json")).said.split("\ndanger")[0] ?? "")).toMatchObject(
    {
      dangers: [{ kind: "other_env_files", subject: "staging" }],
    },
  );
});

test.each(["-d web", "-d"])("after consent to other env files, `deploy %s` asks nothing", async (rest) => {
  const { davit } = await twoStacks();
  await davit(`deploy -p staging --yes ${rest}`);
  expect(await davit(`deploy -p staging ${rest}`)).toMatchObject({
    code: 0,
    said: expect.not.stringContaining("danger"),
  });
});

test("a link named .env is the same file wherever it leads, as in a pipeline", async () => {
  const { davit, cwd } = await twoStacks();
  for (const value of ["one", "two"]) {
    rmSync(join(cwd, ".env"));
    symlinkSync(join(localFolder({ "app.env": `DB=${value}` }).cwd, "app.env"), join(cwd, ".env"));
    expect((await davit("deploy -d")).code).toBe(0);
  }
});

test.each([
  ["NEW=1", 0],
  ["DB=live\nNEW=1", 0],
  ["DB=other", 4],
])("a project's first env file with %j gets exit code %i", async (text, code) => {
  const { davit, write } = await localProject(
    "web: {image: web:v1, environment: {DB: '${DB:-live}', NEW: '${NEW:-}'}}",
  );
  await davit("deploy -d");
  write(".env", text);
  expect((await davit("deploy -d")).code).toBe(code);
});

test("an env file is the same from a folder below the project", async () => {
  const { davit, cwd } = await twoStacks();
  expect((await davit("deploy --env-file ../.env.staging", { cwd: join(cwd, ".docker") })).said).not.toContain(
    "danger",
  );
});

test.each([
  "environment: {DB: $DB}",
  "environment: ['URL=postgres://${DB}/shop']",
  "environment: ['URL=${DB:-}']",
  "environment: [DB]",
  "command: serve $DB",
  "env_file: [{path: .env, required: false}]",
])("a missing env file needs consent to empty the value of `%s`", async (keys) => {
  const { davit, cwd, container } = await twoStacks(keys);
  const before = await container();
  rmSync(join(cwd, ".env"));
  expect(await davit("deploy -d")).toMatchObject({ code: 4, said: expect.stringContaining("would empty DB") });
  expect(await container()).toEqual(before);
  expect((await davit("deploy -d", { env: { DB: "" } })).said).not.toContain("would empty");
});

test("a missing env file also needs consent if its variables have defaults", async () => {
  const { davit, cwd } = await twoStacks("environment: {DB: '${DB:-local}', NEVER_SET: $NEVER_SET}");
  rmSync(join(cwd, ".env"));
  expect(await davit("deploy -d")).toMatchObject({ code: 4, said: expect.stringContaining("reads no env file") });
});

test.each([
  "environment: {PASSWORD: $DB}",
  "environment: ['KEY=${DB:-dev}']",
  "environment: [DB]",
  "command: 'serve ${DB:-dev}'",
  "env_file: .env",
])("a missing line needs consent once before it changes `%s`", async (keys) => {
  const { davit, write, container } = await twoStacks(keys);
  const before = await container();
  write(".env", "");
  const said = expect.stringContaining("would lose the value of DB");
  expect(await davit("deploy -d")).toMatchObject({ code: 4, said });
  expect(await container()).toEqual(before);
  expect(await davit("deploy -d --yes")).toMatchObject({ code: 0, said });
  expect(await davit("deploy -d", { answers: ["n"] })).toMatchObject({ code: 0, asked: [] });
});

test("a terminal asks about a line that a service's own env_file has lost, but not about an edit of the Compose file", async () => {
  const services = "web: {image: web:v1, env_file: web.env, environment: [DEBUG=1]}";
  const { davit, write } = await localProject(services, { "web.env": "PASSWORD=a" });
  await davit("deploy -d");
  write("compose.yaml", `name: shop\nservices: {${services.replace("DEBUG=1", "")}}`);
  write("web.env", "");
  const said = expect.stringContaining("lose the value of PASSWORD (from the env_file of web), because");
  expect(await davit("deploy -d", { answers: ["n"] })).toMatchObject({ code: 4, said });
  write("web.env", "PASSWORD=a");
  expect((await davit("deploy -d")).code).toBe(0);
});

test("the question about a missing env file names the variable that would get its default", async () => {
  const { davit, cwd } = await twoStacks("environment: {KEY: '${DB:-dev}'}");
  rmSync(join(cwd, ".env"));
  const { code, said, asked } = await davit("deploy -d", { answers: ["n"] });
  expect([code, asked.length, said]).toEqual([4, 1, expect.stringContaining("loses the value of DB")]);
});

test.each([
  ["is emptied on purpose", "DB=", "{DB: $DB}"],
  ["is no longer used", "", "{}"],
  ["has its value as the default", "", "{DB: '${DB:-production}'}"],
])("nothing is asked about a variable that %s", async (_, envFile, environment) => {
  const { davit, write } = await twoStacks();
  write(".env", envFile);
  write("compose.yaml", `name: shop\nservices: {web: {image: web:v1, environment: ${environment}}}`);
  expect(await davit("deploy -d", { answers: ["n"] })).toMatchObject({ code: 0, asked: [] });
});

test.each([
  ["deploy -d other", {}],
  ["deploy -d", { DB: "production" }],
])("a missing line is still noticed after `davit %s` with %j in the shell", async (line, env) => {
  const { davit, write } = await twoStacks("environment: {DB: $DB}}, other: {image: web:v1");
  write(".env", "");
  expect(await davit(line, { env, answers: ["n"] })).toMatchObject({ code: 0, asked: [] });
  expect((await davit("deploy -d", { answers: ["n"] })).code).toBe(4);
});

test("a value in the shell does not stand in for a service's optional env_file", async () => {
  const { davit, cwd } = await twoStacks("env_file: [{path: .env, required: false}]");
  rmSync(join(cwd, ".env"));
  expect((await davit("deploy -d", { env: { DB: "production" } })).code).toBe(4);
});

test("COMPOSE_ENV_FILES selects the env files unless a flag does, and they must exist only in a project", async () => {
  const { davit } = await twoStacks();
  const env = { COMPOSE_ENV_FILES: ".env,.env.staging" };
  expect((await davit("deploy --dry-run", { env })).said).toContain("staging: nothing to change");
  expect((await davit("ps web", { env })).said).toContain("staging_web");
  expect((await davit("ps --env-file .env web", { env })).said).toContain("shop_web");
  expect((await davit("ps shop_web", { env, cwd: "/" })).code).toBe(0);
  expect((await davit("ps web", { env: { COMPOSE_ENV_FILES: ".env.stagign" } })).said).toContain(
    "cannot read .env.stagign",
  );
});

test("-p names the stack in scale, but is not taken for a stack if it has a port", async () => {
  const { davit } = await twoStacks();
  for (const line of ["scale -d -p staging web=2", "-p staging scale -d web=2"])
    expect((await davit(line)).said).toContain("staging_web is scaled");
  expect((await davit("run -p 8080:80 web")).said).toContain("davit port-forward");
  expect((await davit("logs --name staging")).said).toContain("use -p");
});
