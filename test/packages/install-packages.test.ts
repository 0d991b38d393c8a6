// Tests the install of the build's packages with the real npm, on a project whose only package is a local folder.

import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { installPackages } from "../../scripts/install-packages.mjs";

function createProject() {
  const folder = mkdtempSync(join(tmpdir(), "davit-install-packages-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  mkdirSync(join(folder, "tool"));
  writeFileSync(join(folder, "tool", "package.json"), JSON.stringify({ name: "tool", version: "1.0.0" }));
  writeFileSync(join(folder, "package.json"), JSON.stringify({ devDependencies: { tool: "file:tool" } }));
  const offline = { npm_config_offline: "true", npm_config_update_notifier: "false" };
  return { folder, env: { PATH: process.env["PATH"], HOME: folder, ...offline } };
}

test.each([
  ["npm_config_allow_scripts", "davit"],
  ["NPM_CONFIG_GLOBAL", "true"],
  ["NODE_ENV", "production"],
])("the packages are installed in the project although the outer npm has %s=%s", (name, value) => {
  const { folder, env } = createProject();
  expect(installPackages(folder, { ...env, [name]: value })).toBe(true);
  expect(existsSync(join(folder, "node_modules", "tool", "package.json"))).toBe(true);
});

test("a lockfile that lacks a package makes the install fail", () => {
  const { folder, env } = createProject();
  writeFileSync(join(folder, "package-lock.json"), JSON.stringify({ lockfileVersion: 3, packages: {} }));
  expect(installPackages(folder, env)).toBe(false);
});
