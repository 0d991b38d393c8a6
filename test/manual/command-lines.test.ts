// Checks that the command lines in the pages for users name only commands and flags that exist.

import { expect, test } from "vitest";
import { PAGES } from "#cli/help/pages.ts";
import { sources } from "#test/tidy/sources.ts";
import { commandFaults, commandLinesIn } from "./command-lines.ts";

const paths = ["README.md", "SECURITY.md", "docs/README.md", ...[...PAGES.keys()].map((topic) => `docs/${topic}.md`)];
const pages = sources((path) => paths.includes(path));

test("every command line in the pages for users names an existing command and existing flags", () => {
  expect(pages.flatMap(({ text }) => commandLinesIn(text)).length).toBeGreaterThan(300);
  expect(pages.flatMap(commandFaults)).toEqual([]);
});

test.each([
  ["Run `davit destroy`.", "no command destroy"],
  ["Run `davit node\nwipe n1`.", "no command wipe"],
  ["| `davit job ls\\|wipe` |", "no command wipe"],
  ["`davit help nothing`", "no command nothing"],
  ["    sudo davit volume inspect data --yes", "no flag --yes"],
  ["```\n$ davit status -x\n```", "no flag -x"],
  ["```\nA=1 davit deploy \\\n  --fast\n```", "no flag --fast"],
  ["    TOKEN=$(davit token create ci --forever)", "no flag --forever"],
  ["    cat key | davit --context a secret create key --from=-", "no flag --from"],
  ["    davit ps && davit up --fast", "no flag --fast"],
  ["`davit dashboard --fast`", "no flag --fast"],
  ["`davit deploy --scale web=2`", "does not support --scale"],
])("the command check reports the fault in %j", (text, fault) => {
  expect(commandFaults({ path: "a.md", text })).toEqual([expect.stringContaining(fault)]);
});

test.each([
  "davit destroys nothing.",
  "`davit exec -it web ls -la`",
  "`davit docker service create --name web nginx`",
  "`davit COMMAND --help`, `davit help tutorial`, `davit node --help`, `davit --version`",
  "    davit logs -n5 --grep 'a --b' | grep --count error   # davit prints --all",
])("the command check accepts %j", (text) => {
  expect(commandFaults({ path: "a.md", text })).toEqual([]);
});
