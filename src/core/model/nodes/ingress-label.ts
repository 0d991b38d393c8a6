// Defines the node label with which the owner decides who gets a host's ports 80 and 443. Pure.

import type { Labels } from "../services/service-spec.ts";

export const INGRESS_LABEL = "davit.ingress";

/**
 * With "off", the node runs no ingress. With "on", the ingress takes the ports whenever they are free. Without a choice
 * it does that too, unless it has found another program there that may come back.
 */
export type IngressChoice = "on" | "off";

export function ingressChoiceOf(node: { readonly labels: Labels } | undefined): IngressChoice | undefined {
  const value = node?.labels[INGRESS_LABEL];
  return value === "on" || value === "off" ? value : undefined;
}

export function describeIngressChoices(nodeName: string): string {
  const command = `davit node label ${nodeName} ${INGRESS_LABEL}`;
  return `to give the ports to davit, stop that program for good and run \`${command}=on\`. To keep the node out of the ingress, run \`${command}=off\``;
}
