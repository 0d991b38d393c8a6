// Renders the differences between two versions of a service, with the keys of a Compose file.

import type { VNode } from "preact";
import type { ServiceDetailView } from "#contract/services/services.ts";
import { diffServiceSettings } from "../../model/differences.ts";

type DifferencesProps = {
  readonly detail: ServiceDetailView;
  readonly fromVersion: number;
  readonly toVersion: number;
};

export function VersionDiff({ detail, fromVersion, toVersion }: DifferencesProps): VNode | null {
  const [fromSpec, toSpec] = [fromVersion, toVersion].map(
    (number) => detail.versions.find(({ version }) => version === number)?.spec,
  );
  if (fromSpec === undefined || toSpec === undefined) return null;
  return (
    <div class="differences">
      {diffServiceSettings(fromSpec, toSpec).map(({ kind, key, value }) => {
        if (kind === "removed") return <del class="bad">{`− ${key}: ${value}`}</del>;
        if (kind === "added") return <ins class="good">{`+ ${key}: ${value}`}</ins>;
        return <ins class="busy">{`~ ${key}: ${value} (its content changed)`}</ins>;
      })}
    </div>
  );
}
