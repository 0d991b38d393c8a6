// Generates docs/cli.md from the command definitions and checks that the file is current. After a change, run: npx bun
// --bun run vitest run test/cli/reference -u

import { join } from "node:path";
import type { Application } from "@stricli/core";
import { expect, test } from "vitest";
import { buildCli } from "../../src/cli/app.ts";
import type { CliContext } from "../../src/cli/context.ts";
import { EXIT } from "../../src/cli/exit-codes.ts";
import { renderHelp } from "../../src/cli/help.ts";
import { UP_HELP } from "../../src/coordinator/options.ts";

/** The meaning of each exit code, for docs/cli.md. */
const EXIT_MEANINGS: readonly (readonly [code: number, meaning: string])[] = [
  [EXIT.ok, "done"],
  [EXIT.failed, "failed; the reason is on standard error"],
  [EXIT.usage, "invalid arguments or input; nothing was changed"],
  [EXIT.notFound, "not found, or the name or ID is not unique"],
  [EXIT.conflict, "already exists, in use, or changed by somebody else in the meantime"],
  [EXIT.unavailable, "the coordinator does not answer, or the command timed out"],
  [EXIT.notConverged, "the rollout failed, or no node can run a task"],
  [EXIT.detached, "stopped with Ctrl-C; the change continues in the background"],
];

const REFERENCE = join(import.meta.dirname, "../../docs/cli.md");

const HEAD = `# The command line

\`davit --help\`, \`davit node --help\` and \`davit node add --help\` print the same texts as this
page, and the flags that all commands have: \`--host\`, \`--context\` and \`--help\`. \`davit completion bash\` (or \`zsh\`, \`fish\`) prints a completion script
for your shell. \`davit help TOPIC\` shows a page of the manual; if a command has that name, its help comes first.

## Which coordinator

Set \`DAVIT_HOST\`, or \`--host ADDRESS\` anywhere in a command:

| address | meaning |
| --- | --- |
| (none) | the cluster of \`davit init\`, or the socket of your own \`davit up\`, otherwise that of \`davit install\` |
| \`/path/davit.sock\` | a Unix socket; needs no token |
| \`ssh://[user@]host[:port]\` | over SSH, as root or with sudo, with the keys, jump hosts and known hosts in \`~/.ssh\`; the path of the socket may follow |
| \`ssh+token://[user@]host[:port]\` | over SSH with a [restricted key](security.md); needs a token |
| \`http://…\`, \`https://…\` | the HTTP API; needs a token in \`DAVIT_TOKEN\` (\`davit token create\`) |

## Several clusters

A context is a name for such an address. \`davit init\` saves one, and you can add others:

    davit context add staging ssh://root@staging.example.com
    davit context add production ssh://root@example.com
    davit context use staging
    davit --context production status

The first of these chooses the cluster: \`--host\` or \`--context\`; \`DAVIT_HOST\` or \`DAVIT_CONTEXT\`; the Compose file; \`davit context use\`. Plans and questions
name the cluster. If a context chose it, \`davit stack rm\` asks on a terminal.

A Compose file can name its context. Commands that read the file, such as \`deploy\`, \`logs\` and \`down\`, then use that cluster, and refuse if a flag or
variable chooses another:

    x-davit:
      context: staging

Contexts are stored in \`~/.config/davit/contexts.json\`, which only you can read. A context's saved token is used instead of \`DAVIT_TOKEN\`.

## Output

Results go to standard output. Progress, warnings and errors go to standard error. In a terminal, progress is updated in place and states are
coloured, unless you set \`NO_COLOR\`. Elsewhere each change is one line.

\`--json\` prints the answer of the API, and errors as \`{"error": {code, message, hint, details}}\`. \`DAVIT_DEBUG=1\` adds a stack trace to errors.

Commands that change services wait until all tasks are healthy and all connected nodes route to them. Ctrl-C stops the waiting, not the change. The
monitor period (\`update_config.monitor\`) continues in the background, unless you use \`--wait-monitor\`.

When a new task fails, the command prints its last output. After three equal failures in a row it exits with 6, and davit keeps restarting the task.
Failures do not count while another service of the stack is starting. With \`--timeout\`, the command waits for that long instead.

## Exit codes

| code | meaning |
| --- | --- |
`;

test("docs/cli.md matches the current commands, flags and exit codes", async () => {
  const codes = EXIT_MEANINGS.map(([code, meaning]) => `| ${code} | ${meaning} |`).join("\n");
  const { root } = buildCli({ withStackTraces: false, asJson: false });
  const sections = commandsBelow(root, ["davit"]).map(([words, help]) => `### ${words}\n\n\`\`\`\n${help}\n\`\`\`\n`);
  const text = `${HEAD}${codes}\n\n\`exec\`, \`run\` and \`service exec\` end with the exit code of the command that they ran.\nEvery command ends at once with 1 if it cannot write to standard output, for example on a full disk. A pipe that the reader closes is no error.\n\n## Commands\n\n${sections.join("\n")}`;
  await expect(text).toMatchFileSnapshot(REFERENCE);
});

type Target = Application<CliContext>["root"];

/** Returns each command with its help text, without the global flags. `davit up` has a separate help text. */
function commandsBelow(target: Target, words: readonly string[]): readonly (readonly [words: string, help: string])[] {
  if ("getAllEntries" in target)
    return target
      .getAllEntries()
      .flatMap(({ name, target: below }) => commandsBelow(below, [...words, name["convert-camel-to-kebab"]]));
  const command = words.join(" ");
  return [[command, command === "davit up" ? UP_HELP.trim() : renderHelp(words, target, [])]];
}
