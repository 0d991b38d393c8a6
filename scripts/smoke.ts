// A short run of a release on this machine: installs it as a user would, and uses the binary. It needs no root, Docker or
// network, so it also covers systems without a lab, such as macOS. Usage: bun scripts/smoke.ts [FOLDER]

import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { reasonOf } from "#core/base/errors.ts";
import { runCommand, runOrThrow } from "#test/lab/harness/run-command.ts";
import packageJson from "../package.json" with { type: "json" };

const folder = process.argv[2] ?? join(import.meta.dirname, "..", "dist", "packages");
// The usual temporary folder of macOS leaves too few characters for the path of a socket.
const home = mkdtempSync("/tmp/davit-smoke-");
const binary = join(home, "bin", "davit");
/** Without the user's variables, no command can reach a real cluster. */
const options = {
  cwd: home,
  env: {
    ...Object.fromEntries(Object.keys(process.env).map((name) => [name, undefined])),
    PATH: "/usr/bin:/bin",
    HOME: home,
    PREFIX: home,
    DAVIT_HOST: join(home, "data", "davit.sock"),
  },
};

function davit(line: string): Promise<string> {
  return runOrThrow([binary, ...line.split(" ")], options);
}

function check(claim: string, output: string, expected: string): void {
  if (!output.includes(expected)) throw new Error(`it is not true that ${claim}: '${expected}' is not in '${output}'`);
  console.log(`smoke: ${claim}`);
}

/** Starts a command that keeps running, calls `use` once it has printed `ready`, and ends it with Ctrl-C. */
async function whileRunning(line: string, ready: RegExp, use: (match: string) => Promise<void>): Promise<void> {
  const stop = new AbortController();
  const started = Promise.withResolvers<string>();
  let output = "";
  const onOutput = (text: string): void => {
    output += text;
    const match = ready.exec(output);
    if (match !== null) started.resolve(match[0]);
  };
  const ended = runCommand([binary, ...line.split(" ")], { ...options, interrupt: stop.signal, onOutput }).then(
    ({ exitCode }) => started.reject(new Error(`davit ${line} ended with ${exitCode}: ${output}`)),
  );
  try {
    await use(await started.promise);
  } finally {
    stop.abort();
    await ended;
  }
}

async function install(): Promise<void> {
  if (!existsSync(join(folder, "install.sh"))) throw new Error(`${folder} has no release: run npm run package first`);
  using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url }) => new Response(Bun.file(join(folder, basename(url)))),
  });
  await runOrThrow(["sh", "-c", 'curl -fsSL "$0/install.sh" | sh -s "$0"', server.url.origin], options);
  if (process.platform === "darwin") {
    await runOrThrow(["codesign", "--verify", "--strict", binary], options);
    console.log("smoke: macOS accepts the binary's signature");
  }
  check("one line installs this version", await davit("--version"), packageJson.version);
  check("the binary has the manual", await davit("help tutorial"), "davit init");
}

async function useFunction(): Promise<void> {
  writeFileSync(join(home, "hello.ts"), "export default { fetch: (): Response => new Response(`got ${6 * 7}`) };");
  await whileRunning("function dev hello.ts --port 0", /http:\/\/127[\d.:]+(?=;)/, async (url) => {
    check("a function answers", await runOrThrow(["curl", "-fsS", url], options), "got 42");
  });
}

/** The service is a function, because an image would be looked up in its registry. */
async function useCoordinator(): Promise<void> {
  writeFileSync(join(home, "compose.yaml"), "services: { hello: { x-davit: { function: ./hello.ts } } }");
  const up = `up --data-dir ${join(home, "data")} --listen off`;
  await whileRunning(up, /davit\.sock/, async () => {
    await davit("deploy --name shop --detach");
    check("a coordinator accepts a Compose file", await davit("service ls"), "shop_hello");
  });
  await whileRunning(up, /davit\.sock/, async () => {
    check("the stack outlives a restart", await davit("service ls"), "shop_hello");
  });
}

try {
  await install();
  await useFunction();
  await useCoordinator();
} catch (error) {
  console.error(`smoke: ${reasonOf(error)}`);
  process.exitCode = 1;
} finally {
  rmSync(home, { recursive: true, force: true });
}
