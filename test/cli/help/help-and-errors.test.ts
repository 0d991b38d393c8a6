// Tests the CLI's help and error messages for users who know Docker better than davit. An error must name the right
// command.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../harness.ts";

describe("unknown commands and missing arguments", () => {
  test("a Docker or Swarm command fails with a suggestion of the davit equivalent", async () => {
    const meant: Readonly<Record<string, string>> = {
      "log web": "davit logs",
      pull: "davit deploy --pull",
      "stack deploy -c x.yaml hello": "davit deploy -f compose.yaml --name STACK",
      "service remove web": "davit service rm",
      "service drain n1": "davit node drain",
      "swarm join": "davit node add",
      "drain n1": "davit node drain",
    };
    for (const [typed, command] of Object.entries(meant)) {
      const cli = new Harness();
      expect(await cli.run(...typed.split(" "))).toBe(2);
      expect(cli.stderr).toMatch(new RegExp(`^davit: there is no command '.*'; did you mean ${command}\\?\n`));
    }
  });

  test("an error names the missing argument or flag value, and suggests a correction for a mistyped global flag", async () => {
    const cli = new Harness();
    for (const typed of ["service exec web", "certificate add shop", "certificate add shop --cert", "--hots x ps"])
      expect(await cli.run(...typed.split(" "))).toBe(2);
    expect(cli.stderr).toContain("davit: COMMAND is missing\n  hint: write davit service exec web COMMAND\n");
    expect(cli.stderr).toContain("davit: --cert is missing\n");
    expect(cli.stderr).toContain("davit: --cert needs a value\n");
    expect(cli.stderr).toContain("davit: there is no flag --hots; did you mean --host?\n");
  });

  test("`davit help up` shows the help for `up`, and so does `up --help` after a global flag", async () => {
    for (const typed of ["help up", "--host /run/davit.sock up --help"]) {
      const cli = new Harness();
      expect(await cli.run(...typed.split(" "))).toBe(0);
      expect(cli.stdout).toContain("--data-dir DIR");
    }
  });
});

/** Returns a CLI that runs in a directory with this Compose file, against a coordinator without nodes. */
async function cliWith(compose: string): Promise<Harness> {
  const cwd = mkdtempSync(join(tmpdir(), "davit-errors-"));
  writeFileSync(join(cwd, "compose.yaml"), compose);
  const { client } = await serve();
  return new Harness({ client, cwd });
}

const SHOP = "name: shop\nservices: {web: {image: web}}\n";

describe("misleading results", () => {
  test("listing with --stack fails for an unknown stack instead of showing an empty list", async () => {
    const cli = await cliWith(SHOP);
    expect(await cli.run("deploy", "--detach")).toBe(0);
    for (const noun of ["service", "rollout", "job"]) expect(await cli.run(noun, "ls", "--stack", "nosuch")).toBe(3);
    expect(cli.stderr.match(/there is no stack 'nosuch'/g)).toHaveLength(3);
    cli.stdout = "";
    expect(await cli.run("job", "ls", "--stack", "shop")).toBe(0);
    expect(cli.stdout).toBe("stack shop has no jobs\n");
  });

  test("deploying a Compose file without active services creates no stack, and removes no service of an existing one", async () => {
    const cli = await cliWith("name: shop\nservices: {web: {image: web, profiles: [dev]}}\n");
    expect(await cli.run("deploy", "--dry-run")).toBe(2);
    expect(cli.stderr).toContain("cannot deploy shop: no service is active: web needs --profile dev\n");
    expect(await cli.run("deploy", "--profile", "dev", "--detach")).toBe(0);
    expect(await cli.run("deploy")).toBe(2);
  });

  test("a service update without changes reports that there is nothing to change", async () => {
    const cli = await cliWith(SHOP);
    expect(await cli.run("deploy", "--detach")).toBe(0);
    cli.stdout = "";
    expect(await cli.run("service", "update", "shop_web", "--env-rm", "NOTSET", "--detach")).toBe(0);
    expect(await cli.run("service", "update", "shop_web", "--image", "web:2", "--detach")).toBe(0);
    expect(cli.stdout).toBe(
      "nothing to change: shop_web already has these settings (version 1)\nshop_web is updating to version 2\n",
    );
    expect(await cli.run("service", "scale", "shop_web=1", "shop_web=2")).toBe(2);
  });
});

describe("stack errors found by the coordinator", () => {
  test.each([
    [
      "night: {image: a, ports: ['80:80'], x-davit: {schedule: '0 3 * * *'}}",
      "night: is a job, and jobs cannot publish",
    ],
    ["night: {image: a, x-davit: {after: [nosuch]}}", "night: runs after 'nosuch'"],
    [
      "a: {image: a, ports: ['80:80']}\n  b: {image: a, ports: ['80:80']}",
      "b: port 80/tcp is also published by shop_a",
    ],
    ["a: {image: a, secrets: [pw]}\nsecrets: {pw: {external: true}}", "pw: there is no secret 'pw'"],
  ])(
    "when the coordinator finds an error in a stack, the CLI reports it once, with file and line: %s",
    async (services, message) => {
      const cli = await cliWith(`name: shop\nservices:\n  ${services}\n`);
      expect(await cli.run("deploy", "--dry-run")).not.toBe(0);
      expect(cli.stderr).toMatch(
        /^davit: cannot deploy shop: 1 problem\n {2}- compose\.yaml:\d:\d+ (services|secrets)\./,
      );
      expect(cli.stderr.split(message)).toHaveLength(2);
      expect(cli.stderr.match(/davit secret create/g)?.length ?? 0).toBeLessThan(2);
    },
  );

  test("an invalid --name is reported as an error in the flag, not in the Compose file", async () => {
    const cli = await cliWith(SHOP);
    expect(await cli.run("deploy", "--name", "My Shop")).toBe(2);
    expect(cli.stderr).toMatch(/^davit: --name 'My Shop' is not a valid stack name\n {2}hint: use 1–63 characters/);
  });
});
