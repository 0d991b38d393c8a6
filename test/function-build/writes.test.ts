// Runs programs that write to their working directory. What they write is kept, or they are told that it is not.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { load, RunningFunction, start, stopFunctionsAfterEach } from "#test/function/running.ts";

stopFunctionsAfterEach();

test("with data, written files outlast an update, which replaces only the deployed files that were not written", async () => {
  const { services, bundle } = await load(
    {
      "count.json": "10",
      "title.txt": "one",
      "public/logo.png": "",
      "server.js": `const fs = require("node:fs");
        Bun.serve({ port: 0, fetch() {
          const count = Number(fs.readFileSync("count.json")) + 1;
          fs.writeFileSync(__dirname + "/count.json", String(count));
          fs.writeFileSync("public/" + count, "");
          return new Response(fs.readFileSync("title.txt") + " " + fs.readdirSync("public").sort());
        } });`,
    },
    ".",
    { data: true },
  );
  const answers = [];
  for (const title of ["one", "two"]) {
    writeFileSync(join(bundle?.project?.root ?? "", "title.txt"), title);
    const running = new RunningFunction(bundle, services[0]?.template.container.env ?? {});
    expect(await running.isListening, running.log).toBe(true);
    answers.push(await running.ask());
    running.child.kill("SIGKILL");
    await running.child.exited;
  }
  expect(answers).toEqual(["200 one 11,logo.png", "200 two 11,12,logo.png"]);
});

test("without data, the working directory is read-only, and the log of a refused write says what to do", async () => {
  // Root may write everywhere, so the program throws the error that other users get.
  const running = await start(`Bun.serve({ port: 0, fetch() {
    throw new Error("EACCES " + (require("node:fs").statSync(".").mode & 0o777).toString(8)); } });`);
  await running.ask();
  await running.untilLogged("the function's folder is read-only. Add --data");
  expect(running.log).toContain("EACCES 555");
});

test("a file with a default export may still write to its working directory, and the log says that the file will be lost", async () => {
  const running = await start(
    `export default { fetch: async ({ method }) => new Response(String(await Bun.write(method, "abc"))) };`,
  );
  expect(await running.ask()).toBe("200 3");
  await running.untilLogged("GET was written to the working directory, and is lost when the task ends");
});

test("writes to /tmp, to a path from a variable and to a database in memory cause no message", async () => {
  const source = `// writeFileSync("a.json")
    const FILE = process.env.FILE;
    export const save = () => [writeFileSync("/tmp/a"), writeFileSync(FILE), new Database(":memory:")];
    Bun.serve({ fetch: save });`;
  expect((await load({ "a.ts": source }, "a.ts")).said).toBe("");
});

test("a program that writes only to its folder data finds nothing else in it", async () => {
  const running = await start(
    `import fs from "node:fs"; fs.writeFileSync("data/a.txt", "");
    Bun.serve({ port: 0, fetch: () => new Response(fs.readdirSync("data").join()) });`,
    { data: true },
  );
  expect(await running.ask()).toBe("200 a.txt");
});
