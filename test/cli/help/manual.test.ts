// Tests `davit help TOPIC`, which shows a page of the manual without a coordinator.

import { expect, test } from "vitest";
import { Harness } from "../harness.ts";

async function output(...argv: string[]): Promise<string> {
  const cli = new Harness();
  expect(await cli.run(...argv), cli.stderr).toBe(0);
  return cli.stdout;
}

test("`davit help TOPIC` prints the page, with commands in place of its links", async () => {
  const page = await output("help", "concepts");
  expect(page).toMatch(/^# Concepts\n/);
  expect(page).toContain("\n`davit help troubleshooting` goes by symptom");
  expect(page).toContain('published port (`davit help network`, under "published ports")');
  expect(page).not.toContain("](");
});

test("`davit help topics` lists the pages, and says which ones are only in the sources", async () => {
  const index = await output("help", "topics");
  expect(index).toContain("Tutorial (`davit help tutorial`)");
  expect(index).toContain("Internals (docs/internals.md in davit's sources)");
});

test("if a command has the name of a page, `davit help` prints the command's help and then the page", async () => {
  const commandHelp = await output("backup", "--help");
  expect(commandHelp).not.toContain("# Backups");
  const both = `${commandHelp}\n${await output("help", "backup.md")}`;
  expect(await output("help", "backup")).toBe(both);
});

test("`davit help COMMAND` prints only the command's help if no manual page has the command's name", async () => {
  expect(await output("help", "node")).toBe(await output("node", "--help"));
  expect(await output("help", "standby", "add")).toBe(await output("standby", "add", "--help"));
});

test("`davit help` accepts the path of a page, as earlier releases print it", async () => {
  expect(await output("help", "docs/compose.md")).toBe(await output("help", "compose"));
});

test("`davit help` suggests the page for a mistyped topic", async () => {
  const cli = new Harness();
  expect(await cli.run("help", "troubleshoting")).toBe(2);
  expect(cli.stderr).toContain("did you mean davit help troubleshooting?");
  expect(cli.stdout).toBe("");
});
