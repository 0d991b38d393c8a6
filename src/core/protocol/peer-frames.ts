// Defines the frames and limits with which agents report the readiness of their own tasks to each other, one JSON text
// per line. In the handshake, the receiver sends a challenge, and the publisher replies with its token (frame type
// `speak`). The publisher then sends `ready` frames. The receiver acknowledges the token and each `ready` frame (frame
// type `heard`). While its tasks do not change, the publisher sends heartbeats (frame type `same`), which are not
// acknowledged. If both sides say `heartbeatsOnRequest`, it sends them only while the receiver asks for them. Older agents
// close a stream at a frame that they do not know, so `watch` and `watching` are sent only then, and `dataQuestion`
// only to a publisher that says `answersAboutData`. Pure.

/** TCP port on each node's address in the mesh (the network between nodes). */
export const PEER_PORT = 7_375;
/** The longest accepted line. It fits a list of MAX_PEER_TASKS task IDs. */
export const MAX_PEER_FRAME_BYTES = 256 * 1024;
export const MAX_PEER_TASKS = 4_096;
/** The most volumes in one question. With the longest names, they still fit in a frame. */
export const MAX_PEER_VOLUMES = 400;
/** The maximum length of a token. No valid agent token is longer. */
export const MAX_PEER_TOKEN_CHARS = 4_096;
/** The scope of a publisher's token. */
export const PEER_SCOPE = "peer:ready";

/** The publisher's token must contain `nonce`. An outdated agent may lack the flags, but must stay reachable. */
export type PeerChallenge = {
  readonly type: "challenge";
  readonly nonce: string;
  readonly acceptsHeartbeats?: true;
  readonly acceptsShortHeartbeats?: true;
  readonly heartbeatsOnRequest?: true;
};
/**
 * `token` is a JWT signed with the publisher's own key. Its claim `iss` is the publisher's node ID, `aud` is the
 * receiver's node ID, `scope` is `PEER_SCOPE`, and `challenge` is the receiver's nonce.
 */
export type PeerAuth = {
  readonly type: "speak";
  readonly token: string;
  readonly heartbeatsOnRequest?: true;
  readonly answersAboutData?: true;
};
/** The IDs of all of the publisher's ready tasks. Its other tasks are not ready. */
export type PeerReady = { readonly type: "ready"; readonly tasks: readonly string[] };
/**
 * The last `ready` frame on this stream is still true. The empty type is for receivers with `acceptsShortHeartbeats`.
 * WireGuard pads packets to multiples of 16 bytes, and with that type a heartbeat is as small as an empty TCP packet.
 */
export type PeerHeartbeat = { readonly type: "same" | "" };
export type PeerAck = { readonly type: "heard" };
/** The receiver asks for heartbeats, the first one at once, or asks to end them. A new stream starts without them. */
export type PeerWatch = { readonly type: "watch"; readonly isOn: boolean };
/**
 * The publisher receives the heartbeats of the node `nodeId`, and sends this frame again as soon as they stop. Without
 * `nodeId`, it watches no node for the others.
 */
export type PeerWatching = { readonly type: "watching"; readonly nodeId?: string };

/** A volume's name, and the generation of its data on the node that asks. */
export type DataVersion = { readonly name: string; readonly generation: string };
/** The receiver asks whether the publisher knows of newer data. So the answer comes from the authenticated side. */
export type PeerDataQuestion = { readonly type: "dataQuestion"; readonly volumes: readonly DataVersion[] };
export type PeerDataAnswer = {
  readonly type: "dataAnswer";
  /** The publisher knows of nothing newer than these. */
  readonly current: readonly DataVersion[];
  readonly superseded: readonly DataVersion[];
  readonly hasCoordinator: boolean;
};

export type PeerFrame =
  | PeerChallenge
  | PeerAuth
  | PeerReady
  | PeerHeartbeat
  | PeerAck
  | PeerWatch
  | PeerWatching
  | PeerDataQuestion
  | PeerDataAnswer;

const TASK_ID = /^[0-9a-z]{25}$/;
const DATA_NAME = /^\w[\w.-]{0,254}$/;

/**
 * Parses the task IDs of a received `ready` frame. Returns undefined if the frame is of another type, invalid or too
 * large.
 */
export function parseReadyTasks(frame: { readonly type: string }): ReadonlySet<string> | undefined {
  if (frame.type !== "ready") return undefined;
  const { tasks } = frame as { readonly tasks?: unknown };
  if (!Array.isArray(tasks) || tasks.length > MAX_PEER_TASKS) return undefined;
  return tasks.every((id): id is string => typeof id === "string" && TASK_ID.test(id)) ? new Set(tasks) : undefined;
}

/** Returns the valid entries in a frame's list of volumes. */
export function readDataVersions(frame: object, field: "volumes" | "current" | "superseded"): readonly DataVersion[] {
  const list = (frame as Readonly<Record<string, unknown>>)[field];
  if (!Array.isArray(list)) return [];
  return list.slice(0, MAX_PEER_VOLUMES).flatMap((entry: Readonly<Record<string, unknown>> | null) => {
    const { name, generation } = entry ?? {};
    return typeof name === "string" && DATA_NAME.test(name) && typeof generation === "string"
      ? { name, generation }
      : [];
  });
}

/** Returns a text field of a frame, or undefined if it is missing or too long. */
export function readTextField(frame: object, field: "nonce" | "token" | "nodeId"): string | undefined {
  const text = (frame as Readonly<Record<string, unknown>>)[field];
  return typeof text === "string" && text.length <= MAX_PEER_TOKEN_CHARS ? text : undefined;
}

/** Whether a field of a frame is `true`. */
export function readFlag(
  frame: object,
  field:
    | "acceptsHeartbeats"
    | "acceptsShortHeartbeats"
    | "heartbeatsOnRequest"
    | "isOn"
    | "answersAboutData"
    | "hasCoordinator",
): boolean {
  return (frame as Readonly<Record<string, unknown>>)[field] === true;
}
