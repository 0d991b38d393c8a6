// Parses a host's node.json, which records the node and cluster that the host belongs to or used to belong to. Has no
// side effects.

export type NodeFile = {
  readonly clusterId: string;
  readonly nodeId: string;
  readonly nodeName: string;
  /** The previous node ID. Set only on hosts that joined again after they were removed. */
  readonly formerId?: string;
};

export type ClusterMembership = {
  readonly clusterId: string;
  /** The names of the cluster's nodes, by ID. */
  readonly nodeNamesById: ReadonlyMap<string, string>;
  /** The IDs of the nodes that the coordinator is connected to. */
  readonly connectedNodeIds?: ReadonlySet<string>;
  /** The IDs of the removed nodes that the cluster has records of. */
  readonly removedNodeIds?: ReadonlySet<string>;
  /** True for `--take-over`: the user confirms that the host's previous cluster no longer exists. */
  readonly takesOver?: boolean;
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
