// Runs the check for methods that only tests call on a small sample project.

import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ROOT } from "./tidy/sources.ts";

const FILES = {
  "tsconfig.json": `{ "compilerOptions": { "lib": ["es5"], "types": [] } }`,
  "src/shell.ts": `
    export class Shell {
      exec(): void {}
      close(): void {}
      upload(): void {}
      /** @internal */
      inspect(): void {}
    }
    export function use(shell: Shell, port: { close(): void }, call: { upload: string }): string {
      shell.exec();
      port.close();
      return call.upload;
    }`,
  "test/shell.ts": `import { Shell } from "../src/shell.ts"; new Shell().upload();`,
};

test("the unused-methods script reports only methods that are called by tests alone", { timeout: 60_000 }, () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-unused-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [path, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  const { status, stdout } = spawnSync(process.execPath, [join(ROOT, "scripts/unused-methods.ts"), folder], {
    encoding: "utf8",
  });
  expect([status, stdout]).toEqual([1, "src/shell.ts: upload is unused, or only tests use it\n"]);
});
