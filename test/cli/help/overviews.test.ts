// Tests the short help of the largest groups of commands, and the short flag for --detach.

import { expect, test } from "vitest";
import { OVERVIEWS } from "#cli/help/overviews.ts";
import { Harness } from "../harness.ts";

async function output(line: string): Promise<string> {
  const cli = new Harness();
  expect(await cli.run(...line.split(" ").slice(1)), line).toBe(0);
  return cli.stdout;
}

async function listed(line: string): Promise<string[]> {
  return (await output(line)).match(/(?<=^ {2})[a-z][a-z\d-]*(?= {2})/gm) ?? [];
}

test.each([...OVERVIEWS.keys()])(
  "%s --help lists at most 18 of its commands, and --all the rest too",
  async (group) => {
    const [few, all] = [await listed(`${group} --help`), await listed(`${group} --help --all`)];
    expect(few.length).toBeGreaterThan(0);
    expect(few.length).toBeLessThanOrEqual(Math.min(18, all.length - 1));
    expect(all).toEqual(expect.arrayContaining(few));
    expect(await listed(`${group} --all -h`)).toEqual(all);
    expect(await listed(`${group.replace("davit", "davit help")} --all`)).toEqual(all);
  },
);

test("every command with --detach also takes -d", async () => {
  const commands = ["davit"];
  let count = 0;
  for (const command of commands) {
    const help = await output(`${command} --help --all`);
    if (help.includes("\nCOMMANDS\n") && command !== "davit docker")
      commands.push(...(await listed(`${command} --help --all`)).map((name) => `${command} ${name}`));
    expect(help, command).not.toMatch(/^ +--detach/m);
    if (help.includes("-d --detach")) count += 1;
  }
  expect(count).toBeGreaterThan(25);
});
