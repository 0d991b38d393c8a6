// A deployed project, and the means to export it to a folder elsewhere and to deploy it from there.

import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import type { HarnessOptions } from "#test/cli/harness.ts";
import { localFolder, localProject } from "#test/cli/local-project.ts";

export async function deployedProject(services: string, files: Readonly<Record<string, string>> = {}, line = "deploy") {
  const project = await localProject(services, files);
  const must = async (words: string, options: HarnessOptions = {}): Promise<string> => {
    const { code, said } = await project.davit(words.includes("export") ? words : `${words} --detach`, options);
    expect(code, said).toBe(0);
    return said;
  };
  if (line !== "") await must(line);
  const exportTo = async (flags = "", options: HarnessOptions = {}) => {
    const { cwd, write } = localFolder({});
    const { code, said } = await project.davit(`export --compose --name shop -o .${flags}`, { cwd, ...options });
    const paths = readdirSync(cwd, { recursive: true, encoding: "utf8" })
      .filter((path) => statSync(join(cwd, path), { throwIfNoEntry: false })?.isFile())
      .sort();
    const read = (path: string): string => readFileSync(join(cwd, path), "utf8");
    /** Returns the steps of the plan that would change something. */
    const changes = async (folder = ".", env: Readonly<Record<string, string>> = {}): Promise<unknown> => {
      const cli = project.harness({ cwd: join(cwd, folder), env });
      expect(await cli.run("deploy", "--dry-run", "--json"), cli.screen).toBe(0);
      const { steps }: { steps: readonly { kind: string }[] } = JSON.parse(cli.stdout);
      return steps.filter(({ kind }) => kind !== "unchanged");
    };
    return { cwd, write, code, said, paths, read, changes };
  };
  return { ...project, must, exportTo };
}
