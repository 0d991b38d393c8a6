// Lists the frame types and fields whose names on the wire differ from their names in the code. Agents of earlier
// releases use the same frames, so the names on the wire never change. Pure.

import { createNameTranslator, type SerializedNames } from "../base/serialized-names.ts";
import type { NodeStateReport } from "../model/node-state-report.ts";
import type { Frame } from "./frames.ts";

const NODE_FIELDS = { fields: { networkError: "networkTrouble" } } as const;
const CONFIG_FIELDS = { configId: "config" } as const;

/**
 * Maps each frame's type in the code to its type on the wire (`type`) and to the wire names of its fields (`fields`).
 */
const WIRE_NAMES: {
  readonly [Type in Frame["type"]]?: {
    readonly type?: string;
    readonly fields?: SerializedNames<Extract<Frame, { readonly type: Type }>>;
  };
} = {
  challenge: { fields: { canReportStoredState: "tellsHeld", trustedKeyIds: "knownKeys" } },
  open: { fields: { epochHistory: "chain" } },
  refuse: { fields: { otherCoordinatorToken: "proof" } },
  storedStateRequest: { type: "askHeld" },
  storedState: { type: "held" },
  welcome: {
    fields: {
      assignmentsVersion: "held",
      assignmentHashes: "heldHashes",
      routes: { fields: { version: "held" } },
      node: NODE_FIELDS,
    },
  },
  heartbeat: { type: "beat" },
  leaseRenewal: { type: "grant", fields: { assignmentsVersion: "work", coordinatorTimeMs: "issuerTimeMs" } },
  assignments: { type: "work" },
  resync: { fields: { document: "of" } },
  taskStatus: { type: "observe", fields: { removedTaskIds: "gone" } },
  node: { fields: { node: NODE_FIELDS } },
  activity: { type: "called" },
  shuttingDown: { type: "leaving" },
  shutdownProgress: { type: "moving" },
  metrics: { type: "measured", fields: { metrics: "measured" } },
  configRequest: { type: "wantConfig", fields: CONFIG_FIELDS },
  config: { fields: CONFIG_FIELDS },
  configUnavailable: { type: "noConfig", fields: CONFIG_FIELDS },
};

const TRANSLATIONS = Object.entries(WIRE_NAMES).map(([codeType, { type = codeType, fields = {} }]) => ({
  codeType,
  wireType: type,
  translator: createNameTranslator<object>(fields),
}));
const BY_CODE_TYPE = new Map(TRANSLATIONS.map((translation) => [translation.codeType, translation]));
const BY_WIRE_TYPE = new Map(TRANSLATIONS.map((translation) => [translation.wireType, translation]));

export function frameToWire(frame: Frame): object {
  const translation = BY_CODE_TYPE.get(frame.type);
  if (translation === undefined) return frame;
  return { ...(translation.translator.toSerialized(frame) as object), type: translation.wireType };
}

/** Converts a received frame to the names used in the code. A frame of an unknown type is returned unchanged. */
export function frameFromWire(json: { readonly type: string }): Frame {
  const translation = BY_WIRE_TYPE.get(json.type);
  if (translation === undefined) return json as Frame;
  return { ...translation.translator.fromSerialized(json), type: translation.codeType } as Frame;
}

export const STATE_REPORT_NAMES = createNameTranslator<NodeStateReport>({
  hasCoordinator: "isDriven",
  stateBackups: "copies",
  epochHistory: "chain",
});
