// Converts placement settings (constraints, platforms, spreading, the maximum per node, shared volumes) to node
// selectors, affinities and topology spread constraints. Pure.

import type { Affinity } from "#core/model/services/service-spec.ts";
import type { ServiceContext } from "../base/context.ts";
import { type ManifestFields, nonEmpty, definedFields, type ManifestValue } from "../base/manifest.ts";
import {
  expressionOf,
  HOSTNAME_LABEL,
  labelOf,
  platformRequirements,
  type Requirement,
  requirementOf,
} from "./node-requirements.ts";

const NAME_LABEL = "app.kubernetes.io/name";

/** Each of the `colocationGroups` lists services whose pods must run on the same node. */
export function placementOf(context: ServiceContext, colocationGroups: readonly (readonly string[])[]): ManifestFields {
  const { placement } = context.spec.template;
  if (placement.strategy === "binpack")
    context.addNote(
      "x-davit.strategy",
      "'binpack' has no effect: the Kubernetes scheduler chooses the nodes",
      "give the scheduler a profile with MostAllocated",
    );
  const constraints = placement.constraints.flatMap((constraint) => requirementOf(constraint, context.addNote) ?? []);
  const platforms = placement.platforms.map(platformRequirements);
  const [platform] = platforms;
  const requirements = platforms.length === 1 && platform !== undefined ? [...constraints, ...platform] : constraints;
  // A nodeSelector holds one value per label. All other requirements become node affinity.
  const fitsNodeSelector = ({ key, operator, values = [] }: Requirement): boolean =>
    operator === "In" &&
    values.length === 1 &&
    requirements.filter((other) => other.key === key && other.operator === "In").length === 1;
  const selectorRequirements = requirements.filter(fitsNodeSelector);
  const affinityRequirements = requirements.filter((requirement) => !fitsNodeSelector(requirement));
  const terms =
    platforms.length > 1
      ? platforms.map((platformTerms) => [...affinityRequirements, ...platformTerms])
      : affinityRequirements.length > 0
        ? [affinityRequirements]
        : [];
  return {
    nodeSelector: definedFields(Object.fromEntries(selectorRequirements.map(({ key, values }) => [key, values?.[0]]))),
    affinity: definedFields({
      nodeAffinity:
        terms.length === 0
          ? undefined
          : {
              requiredDuringSchedulingIgnoredDuringExecution: {
                nodeSelectorTerms: terms.map((matchExpressions) => ({
                  matchExpressions: matchExpressions.map(expressionOf),
                })),
              },
            },
      podAffinity: podAffinityOf(
        context,
        "affinity",
        colocationTerms(context, colocationGroups),
        affinitiesOf(context),
      ),
      podAntiAffinity: podAffinityOf(context, "anti_affinity", onePerNodeTerms(context), placement.antiAffinity ?? []),
    }),
    topologySpreadConstraints: nonEmpty(spreadConstraintsOf(context)),
  };
}

/**
 * Returns the service's affinities to other services. The setting `x-davit.with` pairs each replica with a replica of
 * another service. Kubernetes cannot pair replicas, so that setting becomes a required affinity.
 */
function affinitiesOf({ spec, addNote }: ServiceContext): readonly Affinity[] {
  const { affinity = [], with: colocatedService } = spec.template.placement;
  if (colocatedService === undefined) return affinity;
  addNote(
    "x-davit.with",
    `Kubernetes cannot pair replicas: each pod runs on a node with any pod of ${colocatedService}`,
    "put both into one pod if they belong together",
  );
  return [...affinity, { service: colocatedService, required: true }];
}

/**
 * Builds a podAffinity or podAntiAffinity from `requiredTerms` and the affinities to other services. `key` is the
 * `x-davit` setting that is named in any note for the user.
 */
function podAffinityOf(
  { addNote, selectorOf }: ServiceContext,
  key: string,
  requiredTerms: readonly ManifestValue[],
  affinities: readonly Affinity[],
): ManifestValue {
  const terms = affinities.flatMap(({ service, required }) => {
    const matchLabels = selectorOf(service);
    if (matchLabels === undefined)
      addNote(
        `x-davit.${key}`,
        `${service} (${required ? "required" : "preferred"}) is not in this stack`,
        "add a term with the labels of its pods",
      );
    return matchLabels === undefined
      ? []
      : [{ required, term: { labelSelector: { matchLabels }, topologyKey: HOSTNAME_LABEL } }];
  });
  const hardTerms = [...requiredTerms, ...terms.flatMap(({ required, term }) => (required ? [term] : []))];
  const softTerms = terms.flatMap(({ required, term }) => (required ? [] : [{ weight: 100, podAffinityTerm: term }]));
  return definedFields({
    requiredDuringSchedulingIgnoredDuringExecution: nonEmpty(hardTerms),
    preferredDuringSchedulingIgnoredDuringExecution: nonEmpty(softTerms),
  });
}

/**
 * Builds affinity terms that put pods with a shared volume on the same node. Each pod matches its own term, so the
 * first pod can be scheduled on any node.
 */
function colocationTerms(
  { selector }: ServiceContext,
  colocationGroups: readonly (readonly string[])[],
): readonly ManifestValue[] {
  const { [NAME_LABEL]: _, ...otherLabels } = selector;
  return colocationGroups.map((values) => ({
    labelSelector: { matchLabels: otherLabels, matchExpressions: [{ key: NAME_LABEL, operator: "In", values }] },
    topologyKey: HOSTNAME_LABEL,
  }));
}

function onePerNodeTerms({ spec, selector }: ServiceContext): readonly ManifestValue[] {
  if (spec.template.placement.maxPerNode !== 1 || spec.mode.kind === "global") return [];
  return [{ labelSelector: { matchLabels: selector }, topologyKey: HOSTNAME_LABEL }];
}

function spreadConstraintsOf({ spec, selector, addNote }: ServiceContext): readonly ManifestValue[] {
  const { spreadOver, maxPerNode } = spec.template.placement;
  const labelSelector = { matchLabels: selector };
  const spreads: ManifestValue[] = [];
  const keys = new Set<string>();
  for (const attribute of spreadOver) {
    const topologyKey = labelOf(attribute);
    if (topologyKey === undefined)
      addNote(
        "deploy.placement.preferences",
        `'${attribute}' is not a label of a node in Kubernetes`,
        "spread over node.labels.NAME",
      );
    else if (!keys.has(topologyKey))
      spreads.push({ maxSkew: 1, topologyKey, whenUnsatisfiable: "ScheduleAnyway", labelSelector });
    if (topologyKey !== undefined) keys.add(topologyKey);
  }
  if (maxPerNode > 1 && spec.mode.kind !== "global") {
    addNote(
      "deploy.placement.max_replicas_per_node",
      `Kubernetes cannot limit the pods of a service on a node. Instead, their number differs by at most ${maxPerNode} between nodes`,
      "use 1, which is converted exactly",
    );
    spreads.push({
      maxSkew: maxPerNode,
      topologyKey: HOSTNAME_LABEL,
      whenUnsatisfiable: "DoNotSchedule",
      labelSelector,
    });
  }
  return spreads;
}
