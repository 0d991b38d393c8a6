// Reads `post_start` and `pre_stop` into lifecycle hooks. Pure.

import type { Hook } from "#core/model/services/service-spec.ts";
import type { Environment } from "../tree/interpolate.ts";
import { type ComposeNode, get, nonNull } from "../tree/node.ts";
import { readCommandLine } from "../values/command-line.ts";
import type { ComposeReader } from "../values/reader.ts";

/** Returns undefined when there are no hooks. Variables without a value are looked up in `environment`. */
export function readHooks(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
  key: "post_start" | "pre_stop",
  environment: Environment,
): readonly Hook[] | undefined {
  if (nonNull(node) === undefined) return undefined;
  const hooks = reader.list(node, path).flatMap((item, index): readonly Hook[] => {
    const keyPath = `${path}[${index}]`;
    const map = reader.section(item, keyPath, `services.*.${key}`);
    if (map === undefined)
      return reader.reportProblem(item.at, keyPath, "must be a mapping with a 'command' key") ?? [];
    const argv = readCommandLine(reader, get(map, "command"), `${keyPath}.command`);
    if (argv === undefined || argv.length === 0) return reader.reportProblem(map.at, keyPath, "needs command") ?? [];
    const user = reader.text(get(map, "user"), `${keyPath}.user`);
    const workingDir = reader.text(get(map, "working_dir"), `${keyPath}.working_dir`);
    const privileged = reader.bool(get(map, "privileged"), `${keyPath}.privileged`) === true;
    const env: Record<string, string> = {};
    for (const [name, value] of reader.pairs(get(map, "environment"), `${keyPath}.environment`)) {
      const resolved = value ?? environment[name];
      if (resolved !== undefined) env[name] = resolved;
    }
    return [
      {
        argv,
        env,
        ...(user === undefined ? {} : { user }),
        ...(workingDir === undefined ? {} : { workingDir }),
        ...(privileged ? { privileged } : {}),
      },
    ];
  });
  return hooks.length === 0 ? undefined : hooks;
}
