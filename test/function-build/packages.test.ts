// Runs programs that do not survive bundling: their packages need their own files, or they load code at run time.

import { expect, test } from "vitest";
import { type Files, load, start, stopFunctionsAfterEach } from "#test/function/running.ts";

stopFunctionsAfterEach();

const serving = (imports: string, answer: string): string =>
  `${imports}\nBun.serve({ port: 0, fetch: async () => new Response(String(${answer})) });`;

function installed(name: string, code: string, manifest: object = {}, more: Files = {}): Files {
  const files = { "package.json": JSON.stringify(manifest), "index.js": code, ...more };
  return Object.fromEntries(Object.entries(files).map(([path, text]) => [`node_modules/${name}/${path}`, text]));
}

/** The start of a native addon for the machine with this number in an ELF header. */
function addon(machine: number, symbol = "napi_register_module_v1"): Uint8Array {
  return Buffer.concat([Buffer.from("\u007FELF".padEnd(18, "\0")), Uint8Array.of(machine, 0), Buffer.from(symbol)]);
}

const READS_OWN_FILE = 'exports.text = require("node:fs").readFileSync(`${__dirname}/client.txt`) + require("word");';
const CHAT = {
  ...installed("chat", READS_OWN_FILE, { dependencies: { word: "1" } }, { "client.txt": "client ", ".env": "A=1" }),
  ...installed("chat/node_modules/word", "module.exports = 1;"),
  ...installed("word", "module.exports = 2;"),
  ...installed("unused", ""),
};

test("a package reads its own files, and each importer gets its own version of a dependency", async () => {
  const imports = 'import { text } from "chat"; import word from "word";';
  const list = 'require("node:fs").readdirSync';
  const answer = `[text, word, process.env.NODE_ENV, ${list}("node_modules").sort(), ${list}("node_modules/chat").includes(".env")]`;
  const running = await start({ ...CHAT, "index.ts": serving(imports, answer) });
  expect(await running.ask()).toBe("200 client 1,2,production,chat,word,false");
});

test("a file with a default export that runs without files gets no packages, and a warning says so", async () => {
  const files = { ...CHAT, "a.ts": 'import { text } from "chat"; export default { fetch: () => new Response(text) };' };
  const { services, said } = await load(files, "a.ts", { files: [] });
  expect(services[0]?.template.container.env).toEqual({});
  expect(said).toContain("its files are not sent (node_modules): add --files auto");
});

test("code that is loaded from a folder imports packages, and shares its modules with the entry", async () => {
  const running = await start({
    ...CHAT,
    "server.js": `const count = require("./count.js"); count.value = 5;
      const routes = require("node:fs").readdirSync(__dirname + "/routes").map((name) => require("./routes/" + name));
      if (require.main === module) Bun.serve({ port: 0, fetch: () => new Response(routes[0]()) });`,
    "count.js": "exports.value = 0;",
    "lib/unit.js": 'module.exports = " kg";',
    "routes/a.js": 'module.exports = () => require("../count.js").value + require("word") + require("../lib/unit.js");',
  });
  expect(await running.ask()).toBe("200 7 kg");
});

test("a module that would exist both in the bundle and as a file is named in a warning", async () => {
  const files = {
    "index.tsx": serving('import "./state.ts";', "await import(`./routes/${Bun.env.NAME}`)"),
    "state.ts": "console.log(1);",
    "routes/a.ts": 'import "../state.ts";',
  };
  expect((await load(files, ".")).said).toContain("state.ts is bundled, and may be loaded a second time");
});

test("a package may name another one that is not installed, unless it depends on it", async () => {
  const code = 'exports.load = () => require("validator"); exports.word = "runs";';
  const index = { "index.ts": serving('import { word } from "frame";', "word") };
  expect(await (await start({ ...installed("frame", code), ...index })).ask()).toBe("200 runs");
  const broken = installed("frame", code, { dependencies: { validator: "1" } });
  await expect(load({ ...broken, ...index }, ".")).rejects.toThrow("npm install");
});

test("decorated parameters may have the types of a package and of another file", async () => {
  const running = await start({
    ...CHAT,
    "tsconfig.json": '{ "compilerOptions": { "experimentalDecorators": true, "emitDecoratorMetadata": true } }',
    "cat.ts": "export interface Cat {}",
    "index.ts": serving(
      `import { text, Socket } from "chat"; import { Cat } from "./cat.ts";
      const Get = () => () => undefined;
      class Cats { @Get() find(socket: Socket, cat: Cat) { return text; } }`,
      "new Cats().find()",
    ),
  });
  expect(await running.ask()).toBe("200 client 1");
});

const USES_ADDON = { "index.ts": serving('import "fast";', "1") };
const withAddon = (bytes: Uint8Array): Files => ({
  ...installed("fast", 'require("./prebuilds/a.node");', {}, { "prebuilds/a.node": bytes }),
  ...USES_ADDON,
});
const withBuild = (platform: string): Files => ({
  ...installed("fast", "require(`fast-${process.platform}`);", {
    optionalDependencies: { "fast-linux-x64": "1", [`fast-${platform}`]: "1" },
  }),
  ...installed(`fast-${platform}`, ""),
  ...USES_ADDON,
});

test.each([
  ["its own addon", withAddon(addon(183)), "linux/arm64"],
  ["an addon in an optional package", withBuild("linux-x64"), "linux/amd64"],
])("a function whose package has %s runs only on nodes of that architecture", async (_, files, platform) => {
  expect((await load(files, ".")).services[0]?.template.placement.platforms).toEqual([platform]);
});

test.each([
  ["was installed for macOS", withBuild("darwin-arm64"), {}, "Run `npm install --os=linux"],
  ["does not use Node-API", withAddon(addon(62, "node_register")), {}, "fast has no native addon for Linux"],
  ["would not come along", withAddon(addon(62)), { files: ["none"] }, "Remove --files none"],
])("a native addon that %s is refused", async (_, files, flags, message) => {
  await expect(load(files, ".", flags)).rejects.toThrow(message);
});
