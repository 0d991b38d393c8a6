#!/usr/bin/env node
// The `davit` of the npm package: starts the binary for this machine. A package that was made from sources, and whose build npm left out,
// builds it at the first start. Plain Node without packages.

import { spawn, spawnSync } from "node:child_process";
import { accessSync, constants, existsSync } from "node:fs";
import { constants as osConstants } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { isatty } from "node:tty";
import { fileURLToPath } from "node:url";

const ROOT = dirname(dirname(fileURLToPath(import.meta.url)));
const platform = `${process.platform}-${process.arch}`;
const binary = join(ROOT, "dist", `davit-${platform}`);

function fail(message, hint) {
  process.stderr.write(`davit: ${message}\n  hint: ${hint}\n`);
  process.exit(1);
}

function build() {
  const script = join(ROOT, "scripts", "prepare.mjs");
  if (!existsSync(script)) fail(`there is no davit for ${platform}`, "use Linux or macOS, on x64 or arm64");
  try {
    accessSync(ROOT, constants.W_OK);
  } catch {
    fail(`${ROOT} has no binary yet, and this user cannot write there`, "run davit once as the user who installed it");
  }
  process.stderr.write("davit: building the binary, once; this takes a minute or two\n");
  const { status } = spawnSync(process.execPath, [script, "now"], { stdio: ["ignore", 2, 2] });
  if (status !== 0 || !existsSync(binary)) fail("the binary was not built", "the lines above say why");
}

if (!existsSync(binary)) build();
const child = spawn(binary, process.argv.slice(2), { stdio: "inherit" });
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"])
  // a terminal sends Ctrl-C to both
  process.on(signal, () => (signal === "SIGINT" && [0, 1, 2].some((file) => isatty(file))) || child.kill(signal));
child.on("error", (error) =>
  // also what the system says when the C library is missing that a program wants
  fail(
    `start ${binary}: ${error.message}`,
    "on Linux davit needs glibc, which Alpine does not have; else install it again",
  ),
);
child.on("exit", (code, signal) => process.exit(code ?? 128 + osConstants.signals[signal]));
