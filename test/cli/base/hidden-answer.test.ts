// Tests a question for a secret in a real terminal, with davit as a process of its own.

import { join } from "node:path";
import { expect, test } from "vitest";
import { ROOT } from "#test/tidy/sources.ts";

test("the terminal does not show a secret's value that is entered as soon as the question appears", async () => {
  let screen = "";
  const hasFailed = Promise.withResolvers<void>();
  const child = Bun.spawn([process.execPath, join(ROOT, "src/main.ts"), "secret", "create", "key"], {
    env: { DAVIT_HOST: "unix:///nonexistent" },
    terminal: {
      data(terminal, bytes) {
        screen += Buffer.from(bytes).toString();
        if (screen.endsWith("value of key: ")) terminal.write("open sesame\r");
        if (screen.includes("davit:")) hasFailed.resolve();
      },
    },
  });
  await Promise.all([child.exited, hasFailed.promise]);
  child.terminal?.close();
  expect(screen).toContain("value of key: ");
  expect(screen).not.toContain("sesame");
}, 60_000);
