// Converts `post_start` and `pre_stop` to container lifecycle handlers. Kubernetes allows one command per handler, so
// several hooks are joined into a shell script. Pure.

import { quoteWord } from "#core/base/shell-word.ts";
import type { Hook } from "#core/model/services/service-spec.ts";
import type { ServiceContext } from "../base/context.ts";
import { definedFields, formatValue, type ManifestValue } from "../base/manifest.ts";

export function lifecycleOf({ spec, addNote }: ServiceContext): ManifestValue {
  const { postStart = [], preStop = [] } = spec.template.container;
  const handler = (key: string, hooks: readonly Hook[], separator: string): ManifestValue => {
    const users = hooks.flatMap(({ user }) => user ?? []);
    if (users.length > 0)
      addNote(
        key,
        `${formatValue(users)}: a hook runs as the container's user`,
        "change the user in the command itself",
      );
    if (hooks.some(({ privileged }) => privileged === true))
      addNote(
        key,
        "a hook has the privileges of the container",
        "make the service privileged, or use an initContainer",
      );
    return hooks.length === 0 ? undefined : { exec: { command: commandOf(hooks, separator) } };
  };
  // A failed post_start hook skips the remaining ones. All pre_stop hooks run, even after a failure.
  return definedFields({
    postStart: handler("post_start", postStart, " && "),
    preStop: handler("pre_stop", preStop, "; "),
  });
}

function commandOf(hooks: readonly Hook[], separator: string): readonly string[] {
  const [first] = hooks;
  const runsWithoutShell = (hook: Hook): boolean => hook.workingDir === undefined && Object.keys(hook.env).length === 0;
  if (first !== undefined && hooks.length === 1 && runsWithoutShell(first)) return first.argv;
  return ["/bin/sh", "-c", hooks.map(scriptOf).join(separator)];
}

function scriptOf({ argv, workingDir, env }: Hook): string {
  const variables = Object.entries(env).map(([name, value]) => quoteWord(`${name}=${value}`));
  const command = [...(variables.length === 0 ? [] : ["env", ...variables]), ...argv.map(quoteWord)].join(" ");
  return workingDir === undefined ? command : `(cd ${quoteWord(workingDir)} && ${command})`;
}
