// Defines what an agent tells `davit status` on its own host. The CLI may have another version than the agent, so only
// add optional fields.

/** The name of the socket in the agent's runtime directory. The agent writes one JSON text and closes it. */
export const STATUS_SOCKET_NAME = "status.sock";

export type LocalStatus = {
  /** True if a coordinator has a session, and has renewed the node's lease in time. */
  readonly isConnected: boolean;
  /** Absent in the main site. */
  readonly site?: string | undefined;
  /** The gateways of an edge node. Each has just been sent some packets through the mesh. */
  readonly gateways: readonly { readonly name: string; readonly endpoint: string; readonly hasAnswered: boolean }[];
  /** Faults of the node itself, such as a Docker that does not answer. */
  readonly problems: readonly string[];
};
