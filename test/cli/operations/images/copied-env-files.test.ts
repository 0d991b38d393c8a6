// Tests that no env file enters a built image unnoticed.

import { execSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { localProject } from "../../local-project.ts";

const FILES = { Dockerfile: "FROM base\nCOPY . .", ".env": "PASSWORD=secret" };

test.each([
  ["COPY . .", "", ".env, conf/db.env"],
  ["COPY conf /conf", "", "conf/db.env"],
  ["COPY . .", ".env", "conf/db.env"],
  ["COPY . .", "**/*.env", undefined],
  ["COPY . .", "conf\n!.env", undefined],
  ["COPY .env release /app/", "", undefined],
  ["RUN --mount=type=bind,target=. make", "", undefined],
])("with %j and the .dockerignore %j, a build names these env files: %s", async (line, rules, names) => {
  const files = { ...FILES, Dockerfile: `FROM base\n${line}`, ".dockerignore": rules, "conf/db.env": "A=1" };
  const { davit } = await localProject("web: {build: .}, db: {image: db, env_file: conf/db.env}", files);
  const { code, said, asked } = await davit("deploy -d --build web", { answers: ["n"] });
  expect([code, asked, /copies (.*) into/.exec(said)?.[1]]).toEqual([0, [], names]);
});

test("a build also names the env files of other environments, but no example", async () => {
  const others = { ".env.production": "A=1", "staging.env": "A=2", ".env.example": "A=" };
  const { davit } = await localProject("web: {build: .}", { ...FILES, ...others });
  expect((await davit("deploy -d --build")).said).toContain("copies .env, .env.production, staging.env into");
});

test("the command in the hint keeps the file out, also if .dockerignore lacks its last line break", async () => {
  const { davit, cwd } = await localProject("web: {build: .}", { ...FILES, ".dockerignore": "notes" });
  execSync(/printf .*/.exec((await davit("deploy -d --build")).said)?.[0] ?? "false", { cwd });
  expect((await davit("deploy -d --build")).said).not.toContain("copies");
});

test.each(["deploy -d --build", "run --build web true"])(
  "`davit %s` builds nothing without consent if an env file would go to a registry",
  async (line) => {
    const { davit, cwd } = await localProject("web: {build: ., image: team/web}", FILES);
    await davit("deploy -d");
    for (const options of [{}, { answers: ["n"] }])
      expect(await davit(line, options)).toMatchObject({ code: 4, said: expect.stringContaining("copies .env") });
    expect(existsSync(join(cwd, ".docker/calls"))).toBe(false);
  },
);

test("an image with an env file needs consent again only if its sources have changed", async () => {
  const { davit, write } = await localProject("web: {build: ., image: team/web}", {
    ...FILES,
    ".dockerignore": ".docker",
  });
  expect((await davit("deploy -d --build --yes")).code).toBe(0);
  expect((await davit("deploy -d --build")).code).toBe(0);
  write("release", "two");
  expect((await davit("deploy -d --build")).code).toBe(4);
});
