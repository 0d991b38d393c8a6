// Defines `davit completion bash|zsh|fish`, which prints a shell completion script. On each Tab the script calls `davit
// __complete`, which completes commands and asks the coordinator for the names of nodes, services and stacks.

import { buildCommand } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, printVerbatim } from "../base/context.ts";
import fish from "./completions/davit.fish" with { type: "text" };
import bash from "./completions/davit.sh" with { type: "text" };
import zsh from "./completions/davit.zsh" with { type: "text" };

export const COMPLETION_SCRIPTS = { bash: bash.trimEnd(), zsh: zsh.trimEnd(), fish: fish.trimEnd() } as const;
const SHELLS = Object.keys(COMPLETION_SCRIPTS);

type Shell = keyof typeof COMPLETION_SCRIPTS;

export const completion = buildCommand<Record<never, never>, [Shell], CliContext>({
  docs: {
    brief: "print a completion script: bash, zsh or fish",
    fullDescription: [
      "Prints a script that completes commands, flags and names when you press Tab.",
      "",
      "bash: source <(davit completion bash)",
      "zsh: davit completion zsh > a file named _davit in fpath",
      "fish: davit completion fish > ~/.config/fish/completions/davit.fish",
    ].join("\n"),
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        { parse: parseShell, placeholder: "SHELL", brief: "bash, zsh or fish", proposeCompletions: () => SHELLS },
      ],
    },
    flags: {},
  },
  func(_flags, shell) {
    printVerbatim(this, COMPLETION_SCRIPTS[shell]);
  },
});

function parseShell(text: string): Shell {
  if (text === "bash" || text === "zsh" || text === "fish") return text;
  throw new DavitError(
    "invalid_input",
    `there is no completion script for '${text}': choose one of ${SHELLS.join(", ")}`,
  );
}
