// Tests shell completion.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { deploy, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../harness.ts";

async function completions(cli: Harness, ...typed: string[]): Promise<readonly string[]> {
  cli.stdout = "";
  expect(await cli.run("__complete", "--", ...typed)).toBe(0);
  expect(cli.stderr).toBe("");
  return cli.stdout.split("\n").filter((line) => line !== "");
}

describe("completion candidates", () => {
  test("shell completion offers commands, subcommands, flags and flag values", async () => {
    const cli = new Harness();
    expect(await completions(cli, "")).toEqual(
      expect.arrayContaining(["up", "deploy", "node", "service", "completion"]),
    );
    expect(await completions(cli, "no")).toEqual(["node", "notify"]);
    expect(await completions(cli, "node", "co")).toEqual(["confirm-dead"]);
    expect(await completions(cli, "deploy", "--d")).toEqual(expect.arrayContaining(["--detach", "--dry-run"]));
    expect(await completions(cli, "token", "create", "--role", "d")).toEqual(["deployer"]);
    expect(await completions(cli, "completion", "")).toEqual(expect.arrayContaining(["bash", "zsh", "fish"]));
    expect(await completions(cli, "--host", "/run/x.sock", "node", "l")).toEqual(["ls", "label"]);
  });

  test("shell completion fetches the names of nodes, services and stacks from the coordinator", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    await deploy(client, stackOf("shop", [serviceOf("shop", "web"), serviceOf("shop", "api")]));
    const cli = new Harness({ client, passes: () => false });
    expect(await completions(cli, "node", "drain", "")).toContain("n1");
    expect(await completions(cli, "service", "logs", "shop_w")).toEqual(["shop_web"]);
    expect(await completions(cli, "service", "scale", "shop_web=2", "shop_a")).toEqual(["shop_api="]);
    expect(await completions(cli, "stack", "rm", "s")).toEqual(["shop"]);
  });

  test("shell completion prints nothing, not even an error, when there are no candidates", async () => {
    const cli = new Harness();
    expect(await completions(cli, "nonsense", "")).toEqual([]);
    expect(await completions(cli, "node", "drain", "n")).toEqual([]);
    expect(await completions(cli, "--host")).toEqual([]);
  });
});

describe("completion scripts", () => {
  test("completion scripts exist for bash, zsh and fish, and other shells are rejected", async () => {
    const cli = new Harness();
    for (const shell of ["bash", "zsh", "fish"]) {
      cli.stdout = "";
      expect(await cli.run("completion", shell)).toBe(0);
      expect(cli.stdout).toContain("davit __complete -- ");
    }
    expect(await cli.run("completion", "tcsh")).toBe(2);
    expect(cli.stderr).toContain("there is no completion script for 'tcsh': choose one of bash, zsh, fish");
  });

  test("the bash completion script passes the typed words to davit and offers the matching candidates", async () => {
    const cli = new Harness();
    await cli.run("completion", "bash");
    const folder = mkdtempSync(join(tmpdir(), "davit-completion-"));
    writeFileSync(join(folder, "davit.bash"), cli.stdout);
    // A fake davit that records its arguments and prints some candidates.
    writeFileSync(
      join(folder, "davit"),
      `#!/bin/sh\nprintf '%s|' "$@" >> ${folder}/asked\nprintf 'logs\\nls\\nscale\\n'\n`,
      { mode: 0o755 },
    );
    const script = `. ${folder}/davit.bash; COMP_WORDS=(davit service l); COMP_CWORD=2; _davit; printf '%s\\n' "\${COMPREPLY[@]}"`;
    const shown = Bun.spawnSync(["bash", "--norc", "-c", script], { env: { PATH: `${folder}:/usr/bin:/bin` } });
    expect(shown.stderr.toString()).toBe("");
    expect(shown.stdout.toString()).toBe("logs\nls\n");
    expect(await Bun.file(join(folder, "asked")).text()).toBe("__complete|--|service|l|");
  });
});
