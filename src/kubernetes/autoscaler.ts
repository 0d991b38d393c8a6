// Converts the settings for autoscaling to a HorizontalPodAutoscaler. Pure.

import { clampToBounds } from "#core/model/scale.ts";
import type { ServiceContext } from "./base/context.ts";
import type { Manifest } from "./base/manifest.ts";
import { cpuQuantity } from "./base/quantities.ts";

/**
 * Returns a manifest only if the service scales by CPU usage, because Kubernetes cannot count requests. `addNote` warns
 * the user about a setting that is not converted exactly.
 */
export function autoscalersOf(
  { spec, name, labels, addNote }: ServiceContext,
  workload: Manifest,
): readonly Manifest[] {
  const { autoscale } = spec;
  if (autoscale === undefined) return [];
  const { min, max, cpuCores, requestsPerSecond } = autoscale;
  if (requestsPerSecond !== undefined)
    addNote(
      "x-davit.scale.requests",
      `${requestsPerSecond} a second, for ${min} to ${max} pods: Kubernetes does not count requests, so they do not change the number of pods`,
      "use an autoscaler that reads the metrics of your ingress controller, such as KEDA",
    );
  if (cpuCores === undefined) return [];
  addNote(
    "x-davit.scale.cpu",
    "the HorizontalPodAutoscaler needs the metrics server, and applying the workload again resets its number of pods",
    "after the first time, remove 'replicas' from the workload",
  );
  const target = { type: "AverageValue", averageValue: cpuQuantity(cpuCores) };
  return [
    {
      apiVersion: "autoscaling/v2",
      kind: "HorizontalPodAutoscaler",
      metadata: { name, labels },
      spec: {
        scaleTargetRef: { apiVersion: workload.apiVersion, kind: workload.kind, name: workload.metadata.name },
        minReplicas: clampToBounds(autoscale, 0),
        maxReplicas: max,
        metrics: [{ type: "Resource", resource: { name: "cpu", target } }],
      },
    },
  ];
}
