// Finds the settings in which two versions of a service differ. Pure.

import type { ServiceSpec } from "#contract/services/service-spec.ts";
import { serviceSettings } from "./service-settings.ts";
import { groupedByKey, type Setting } from "./settings.ts";

export type Difference = {
  /** "changed" means that only data which is not shown differs, such as a password or the content of a file. */
  readonly kind: "removed" | "added" | "changed";
  readonly key: string;
  readonly value: string;
};

/** Lists the differences by key. Scaling makes no new version, so the number of replicas is ignored. */
export function diffServiceSettings(beforeSpec: ServiceSpec, afterSpec: ServiceSpec): readonly Difference[] {
  const [before, after] = [versionedSettings(beforeSpec), versionedSettings(afterSpec)];
  const removed = [...before].filter(([line]) => !after.has(line));
  const all = [
    ...removed.map(([, { key, value }]): Difference => ({ kind: "removed", key, value })),
    ...[...after].flatMap(([line, { key, value, hiddenValue }]): readonly Difference[] => {
      if (!before.has(line)) return [{ kind: "added", key, value }];
      return before.get(line)?.hiddenValue === hiddenValue ? [] : [{ kind: "changed", key, value }];
    }),
  ];
  return groupedByKey(all);
}

/** Returns the settings that belong to a version, keyed by their displayed line ("key: value"). */
function versionedSettings(spec: ServiceSpec): ReadonlyMap<string, Setting> {
  const settings = serviceSettings(spec).filter(({ key }) => key !== "deploy.replicas" || spec.job !== undefined);
  return new Map(settings.map((setting) => [`${setting.key}: ${setting.value}`, setting]));
}
