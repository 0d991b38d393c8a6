// Defines `davit completion bash|zsh|fish`, which prints a shell completion script. On each Tab the script calls `davit
// __complete`, which completes commands and asks the coordinator for the names of nodes, services and stacks.

import { buildCommand } from "@stricli/core";
import { DavitError } from "../../core/model/errors.ts";
import { type CliContext, printResult } from "../context.ts";

export const COMPLETION_SCRIPTS = {
  bash: `_davit() {
  local IFS=$'\\n'
  COMPREPLY=($(compgen -W "$(davit __complete -- "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)" -- "\${COMP_WORDS[COMP_CWORD]}"))
  [[ \${COMPREPLY[0]} == *= ]] && compopt -o nospace
}
complete -o default -F _davit davit`,
  zsh: `#compdef davit
_davit() {
  local -a found
  found=(\${(f)"$(davit __complete -- "\${(@)words[2,CURRENT]}" 2>/dev/null)"})
  if (( \${#found} )); then compadd -a found; else _files; fi
}
if [ "$funcstack[1]" = _davit ]; then _davit; else compdef _davit davit; fi`,
  fish: `function __davit_complete
  set -l typed (commandline -opc) (commandline -ct)
  davit __complete -- $typed[2..-1] 2>/dev/null
end
complete -c davit -a '(__davit_complete)'`,
} as const;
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
    printResult(this, COMPLETION_SCRIPTS[shell]);
  },
});

function parseShell(text: string): Shell {
  if (text === "bash" || text === "zsh" || text === "fish") return text;
  throw new DavitError("invalid_input", `there is no completion script for '${text}': write ${SHELLS.join(", ")}`);
}
