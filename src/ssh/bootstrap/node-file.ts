// Parses a host's node.json, which records the node and cluster that the host belongs to or used to belong to. Has no
// side effects.

export type NodeFile = {
  readonly clusterId: string;
  readonly nodeId: string;
  readonly nodeName: string;
  /** The previous node ID. Set only on hosts that joined again after they were removed. */
  readonly formerId?: string;
};

/** Returns undefined if the text is empty, truncated or invalid. */
export function parseNodeFile(text: string): NodeFile | undefined {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value !== "object" || value === null || !("clusterId" in value) || !("nodeId" in value))
      return undefined;
    return {
      clusterId: String(value.clusterId),
      nodeId: String(value.nodeId),
      nodeName: "nodeName" in value ? String(value.nodeName) : "?",
      ...("formerId" in value ? { formerId: String(value.formerId) } : {}),
    };
  } catch {
    return undefined;
  }
}
