// Tests that a terminal gets sentences broken between words, and that commands, JSON and pipes stay as they are.

import { expect, test } from "vitest";
import { printInfo, printJson, printResult } from "#cli/base/context.ts";
import { wrapLines, wrapWords } from "#cli/base/wrap.ts";
import { noteOf, statusOf } from "#cli/operations/wait/service-status.ts";
import { LiveLines } from "#cli/render/live.ts";
import { renderTable } from "#cli/render/table.ts";
import { referenceOf } from "#core/model/services/image.ts";
import { Harness } from "../harness.ts";
import { progressView } from "../views.ts";

const STEP = "  ~ service shop_web: image shop_web:latest@0a1b2c3d4e5f → shop_web:latest@f5e4d3c2b1a0";
const NARROW = { isTerminal: true, size: { columns: 40, rows: 24 } };

test("results and notes are wrapped on a terminal, also above live lines, but not in a pipe", () => {
  const [terminal, pipe] = [new Harness({ isTerminal: true }), new Harness()];
  for (const cli of [terminal, pipe]) for (const print of [printResult, printInfo]) print(cli.context(), STEP);
  new LiveLines(terminal.context().terminal, "stderr").print(STEP);
  expect(terminal.screen).toBe(`${STEP.replace("→ ", "→\n    ")}\n`.repeat(3));
  expect(pipe.screen).toBe(`${STEP}\n`.repeat(2));
});

test.each([["deploy"], ["ps", "--no-such-flag-at-all"], ["ps", "--host"]])(
  "an error fits the terminal, with the same words as in a pipe (%s %s)",
  async (...argv) => {
    const [terminal, pipe] = [new Harness(NARROW), new Harness()];
    expect(await terminal.run(...argv)).toBe(await pipe.run(...argv));
    expect(pipe.stderr).toMatch(/.{41}/);
    expect(terminal.stderr).not.toMatch(/.{41}/);
    expect(terminal.stderr.split(/\s+/)).toEqual(pipe.stderr.split(/\s+/));
  },
);

test("JSON and completion scripts are the same on a terminal as in a pipe", async () => {
  const [terminal, pipe] = [new Harness(NARROW), new Harness()];
  for (const cli of [terminal, pipe]) {
    printJson(cli.context(), { step: STEP });
    await cli.run("ps", "--json", "--no-such-flag");
    await cli.run("completion", "bash");
  }
  expect(terminal.screen).toBe(pipe.screen);
});

test.each([
  "davit volume rm shop_data --keep-data",
  "davit ipv6 on",
  "davit --context prod logs tests --follow",
  "davit function deploy . --env 'TEXT=one, and  two' --yes",
])("a command of davit stays on one line, without its backticks: %s", (command) => {
  expect(wrapLines(`run \`${command}\`, then wait`, 5)).toBe(`run\n  ${command},\n  then\n  wait`);
  expect(wrapLines(`run \`${command}\``, undefined)).toBe(`run ${command}`);
});

test.each([
  "DAVIT_HOST=ssh://root@n1 davit status",
  "sudo systemctl stop davit && sudo davit up",
  "sudo ufw prepend allow from 10.0.0.1 to any port ssh",
  "echo 'me ALL=(ALL) NOPASSWD: ALL' | sudo tee -a /etc/sudoers.d/zz-davit",
  "ssh-keygen -R '[n1]:22'",
  "cd /var/lib/davit && rm -rf runs",
  "any other program",
])("another command stays on one line, however narrow the terminal is: %s", (command) => {
  expect(wrapLines(`run (\`${command}\`), then wait`, 5)).toBe(`run\n  (\`${command}\`),\n  then\n  wait`);
});

test("a command below a table's row stays whole when the table is printed, and a cell with one is aligned", () => {
  const rows = [["a", "run `davit volume rm shop_data --keep-data` first"]];
  expect(wrapLines(renderTable(["NAME", "REASON"], rows, 20), 20)).toContain(
    " davit volume rm shop_data --keep-data\n",
  );
  expect(wrapLines(renderTable(["WHAT", "N"], [["`davit ps`", "1"]]), undefined)).toBe("WHAT      N\ndavit ps  1");
});

test("the sentence after a command is wrapped, and so is one about davit", () => {
  expect(wrapWords("`davit status` shows why davit waits", 5, "").join("/")).toBe(
    "`davit status`/shows/why/davit/waits",
  );
  expect(wrapWords("'df -h' on the host's disk", 5, "").join("/")).toBe("'df -h'/on/the/host's/disk");
});

test("a terminal shows a stored image under the name that davit image ls lists", () => {
  const text = `${referenceOf("web:v1", `sha256:${"a".repeat(64)}`)}: missing`;
  const short = "web:v1@aaaaaaaaaaaa: missing";
  expect([wrapLines(text, 80), ...wrapWords(text, 80, ""), wrapLines(text, undefined)]).toEqual([short, short, text]);
  expect(renderTable(["REASON"], [[text]], 120)).toBe(`REASON\n${short}`);
});

test("the line of a migration that is not run again says only once that it has completed", () => {
  const message = "completed earlier, and not run again";
  const view = progressView("migrate", { state: "converged", done: true, result: "completed", message });
  expect([statusOf(view), noteOf(view)]).toEqual([message, ""]);
});
