// Rotates the key that signs tokens (the issuer key) every month, without a restart. An old key is kept while its
// tokens may still be in use. Pure functions decide what to do, and the controller calls them periodically.

import { isEdgeNode } from "#core/facts/nodes/sites.ts";
import type { IssuerKey, UserToken } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import type { CommitRequest } from "../base/commit-queue.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

const DAY_MS = 86_400_000;
/** How long a key is used for signing. */
export const KEY_LIFETIME_MS = 30 * DAY_MS;
/** How long a retired key is kept. A node that was disconnected for a shorter time can still verify the coordinator. */
export const KEY_RETENTION_MS = 100 * DAY_MS;
const CHECK_INTERVAL_MS = 3_600_000;

/** Decides whether a new key is due, which old keys to mark as retired, and which to delete. Pure. */
export function planKeyRotation(
  state: State,
  nowMs: number,
): {
  readonly needsNewKey: boolean;
  readonly keysToRetire: readonly IssuerKey[];
  readonly keysToDelete: readonly IssuerKey[];
} {
  const keys = [...state.issuerKey.values()].sort((a, b) => b.createdAtMs - a.createdAtMs);
  const [newest, ...olderKeys] = keys;
  const needsNewKey = newest === undefined || nowMs - newest.createdAtMs >= KEY_LIFETIME_MS;
  const keysToRetire = needsNewKey && newest !== undefined ? [newest] : [];
  const tokens = [...state.userToken.values()].filter(
    (token) => token.revokedAtMs === undefined && token.expiresAtMs > nowMs,
  );
  const keysToDelete = olderKeys
    .filter((key) => nowMs - (key.retiredAtMs ?? nowMs) >= KEY_RETENTION_MS)
    .filter((key) => !tokens.some((token) => wasSignedBy(key, token)) && !isNeededByLostEdgeNode(state, key));
  return { needsNewKey, keysToRetire, keysToDelete };
}

/**
 * Whether a lost edge node may trust no newer key. Nobody may be there to add the device again, however long it was
 * off. A node counts as lost some time after its last session, so a key that was retired shortly before is kept too.
 */
function isNeededByLostEdgeNode(state: State, { createdAtMs, retiredAtMs = Infinity }: IssuerKey): boolean {
  return [...state.node.values()].filter(isEdgeNode).some(({ id }) => {
    const lostAtMs = state.nodeStatus.get(id)?.lastSeenAtMs;
    return lostAtMs !== undefined && createdAtMs <= lostAtMs && lostAtMs <= retiredAtMs + KEY_LIFETIME_MS;
  });
}

function wasSignedBy(key: IssuerKey, token: UserToken): boolean {
  return token.createdAtMs >= key.createdAtMs && token.createdAtMs <= (key.retiredAtMs ?? Number.POSITIVE_INFINITY);
}

/** Returns the changes for one rotation. Pure. */
export function rotateKeys(
  state: State,
  nowMs: number,
  newKey: IssuerKey | undefined,
): CommitRequest & { readonly result: undefined } {
  const { needsNewKey, keysToRetire, keysToDelete } = planKeyRotation(state, nowMs);
  const changes: CommitRequest["changes"] = [
    ...keysToDelete.map((key) => ({ op: "delete", kind: "issuerKey", id: key.id }) as const),
    ...(needsNewKey && newKey !== undefined
      ? [
          ...keysToRetire.map(
            (key) => ({ op: "put", kind: "issuerKey", record: { ...key, retiredAtMs: nowMs } }) as const,
          ),
          { op: "put", kind: "issuerKey", record: newKey } as const,
        ]
      : []),
  ];
  return { changes, result: undefined };
}

/** Checks the keys at start-up and then every hour. */
export class KeyRotationController extends Controller {
  readonly #generateKey: () => Promise<IssuerKey>;

  constructor(context: ControllerContext, generateKey: () => Promise<IssuerKey>) {
    super(context, { name: "key-rotation", retryMs: CHECK_INTERVAL_MS });
    this.#generateKey = generateKey;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, clock, log } = this.context;
    const plan = planKeyRotation(queue.state, clock.nowMs());
    if (!plan.needsNewKey && plan.keysToDelete.length === 0) return CHECK_INTERVAL_MS;
    const newKey = plan.needsNewKey ? await this.#generateKey() : undefined;
    await queue.commit((state) => rotateKeys(state, clock.nowMs(), newKey));
    log.info("rotated the signing keys", { added: newKey?.id, dropped: plan.keysToDelete.length });
    return CHECK_INTERVAL_MS;
  }
}
