// Converts placement constraints and platforms to node selector requirements. If Kubernetes has no matching label or
// operator for a constraint, the export gets a warning note. Pure.

import type { Constraint } from "#core/model/services/service-spec.ts";
import type { ManifestFields, AddNote } from "../base/manifest.ts";
import { isLabelValue, isQualifiedName } from "../base/names.ts";

export const HOSTNAME_LABEL = "kubernetes.io/hostname";
const OS_LABEL = "kubernetes.io/os";
const ARCH_LABEL = "kubernetes.io/arch";
const ARCHITECTURES: Readonly<Record<string, string>> = {
  x86_64: "amd64",
  aarch64: "arm64",
  armv7l: "arm",
  i386: "386",
  i686: "386",
};

export type Requirement = {
  readonly key: string;
  readonly operator: "In" | "NotIn" | "Exists" | "DoesNotExist" | "Gt" | "Lt";
  readonly values?: readonly string[];
};

export function requirementOf(constraint: Constraint, addNote: AddNote): Requirement | undefined {
  const { attribute, operator, value } = constraint;
  const key = labelOf(attribute);
  const operation = operationOf(constraint);
  if (key !== undefined && operation !== undefined) return { key, ...operation };
  addNote(
    "deploy.placement.constraints",
    `'${[attribute, operator, value].join(" ").trim()}' cannot be checked in Kubernetes`,
    "label the nodes with `kubectl label node`, and compare node.labels.NAME with whole values",
  );
  return undefined;
}

/** Returns undefined for wildcard patterns and other values that a label cannot have. */
function operationOf({ attribute, operator, value }: Constraint): Omit<Requirement, "key"> | undefined {
  const oneOf = (name: "In" | "NotIn", texts: readonly string[]): Omit<Requirement, "key"> | undefined => {
    const values = texts.map((text) => (attribute === "node.platform.arch" ? (ARCHITECTURES[text] ?? text) : text));
    return values.every(isLabelValue) ? { operator: name, values } : undefined;
  };
  // Kubernetes compares only integers and has no <= or >=, so the bound is shifted by `offset`.
  const comparison = (name: "Gt" | "Lt", offset: number): Omit<Requirement, "key"> | undefined =>
    /^\d{1,15}$/.test(value) && Number(value) + offset >= 0
      ? { operator: name, values: [String(Number(value) + offset)] }
      : undefined;
  switch (operator) {
    case "==":
      return oneOf("In", [value]);
    case "!=":
      return oneOf("NotIn", [value]);
    case "in":
      return oneOf("In", value.split(/\s*,\s*/));
    case "notin":
      return oneOf("NotIn", value.split(/\s*,\s*/));
    case "exists":
      return { operator: "Exists" };
    case "!exists":
      return { operator: "DoesNotExist" };
    case "<":
      return comparison("Lt", 0);
    case "<=":
      return comparison("Lt", 1);
    case ">":
      return comparison("Gt", 0);
    case ">=":
      return comparison("Gt", -1);
  }
}

/** Returns the Kubernetes node label for a davit node attribute, or undefined if there is none. */
export function labelOf(attribute: string): string | undefined {
  switch (attribute) {
    case "node.hostname":
      return HOSTNAME_LABEL;
    case "node.platform.os":
      return OS_LABEL;
    case "node.platform.arch":
      return ARCH_LABEL;
    default: {
      const label = attribute.startsWith("node.labels.") ? attribute.slice("node.labels.".length) : "";
      return isQualifiedName(label) ? label : undefined;
    }
  }
}

/** Converts a platform such as "linux/arm64/v8". The variant is dropped, because no label holds it. */
export function platformRequirements(platform: string): readonly Requirement[] {
  const [os = "", arch] = platform.split("/");
  const labelEquals = (key: string, value: string): Requirement => ({ key, operator: "In", values: [value] });
  return [
    labelEquals(OS_LABEL, os),
    ...(arch === undefined ? [] : [labelEquals(ARCH_LABEL, ARCHITECTURES[arch] ?? arch)]),
  ];
}

/** Converts a requirement to an entry of `matchExpressions`. */
export function expressionOf({ key, operator, values }: Requirement): ManifestFields {
  return { key, operator, values };
}
