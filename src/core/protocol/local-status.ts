// Defines what an agent tells the commands on its own host. The CLI may have another version than the agent, so only
// add optional fields.

/** The name of the socket in the agent's runtime directory. The agent writes one JSON text and closes it. */
export const STATUS_SOCKET_NAME = "status.sock";
/** The socket of `davit volume use`. It takes a line with a volume's name, and answers with a `WaitingVolume` list. */
export const USE_VOLUME_SOCKET_NAME = "use-volume.sock";

/** A volume whose service waits, because another node may have newer data. */
export type WaitingVolume = {
  readonly name: string;
  readonly service: string;
  readonly reason: string;
  /** Whether `davit volume use` ends the wait. */
  readonly canUse: boolean;
};

export type LocalStatus = {
  /** True if a coordinator has a session, and has renewed the node's lease in time. */
  readonly isConnected: boolean;
  /** Absent in the main site. */
  readonly site?: string | undefined;
  /** The gateways of an edge node. Each has just been sent some packets through the mesh. */
  readonly gateways: readonly { readonly name: string; readonly endpoint: string; readonly hasAnswered: boolean }[];
  /** Faults of the node itself, such as a Docker that does not answer. */
  readonly problems: readonly string[];
  readonly waitingVolumes?: readonly WaitingVolume[];
};
