// Tests when the token issuer gets a new signing key, and how long a retired key is kept.

import { describe, expect, test } from "vitest";
import {
  KEY_RETENTION_MS,
  KEY_LIFETIME_MS,
  planKeyRotation,
  rotateKeys,
} from "#coordinator/keys/key-rotation-controller.ts";
import { asId } from "#core/base/ids.ts";
import type { IssuerKey } from "#core/model/records.ts";
import { applyChanges, emptyState, type MutableState } from "#core/model/world.ts";
import { withSites } from "#test/fakes/sites.ts";

function key(id: string, createdAtMs: number): IssuerKey {
  return { id, publicJwk: "{}", encryptedPrivateJwk: "", createdAtMs };
}

function stateWith(...keys: readonly IssuerKey[]): MutableState {
  const state = emptyState();
  for (const one of keys) state.issuerKey.set(one.id, one);
  return state;
}

describe("signing key rotation", () => {
  test("a signing key is retired and replaced when it is a month old, and not earlier", () => {
    const state = stateWith(key("a", 0));
    expect(planKeyRotation(state, KEY_LIFETIME_MS - 1).needsNewKey).toBe(false);
    applyChanges(state, rotateKeys(state, KEY_LIFETIME_MS, key("b", KEY_LIFETIME_MS)).changes);
    expect([...state.issuerKey.keys()]).toEqual(["a", "b"]);
    expect(state.issuerKey.get("a")?.retiredAtMs).toBe(KEY_LIFETIME_MS);
    expect(rotateKeys(state, KEY_LIFETIME_MS + 1, key("c", KEY_LIFETIME_MS + 1)).changes).toEqual([]);
  });

  test("the key that a lost edge node trusts is kept until the node is back", () => {
    const { world, shop1 } = withSites();
    world.lose(shop1);
    const nowMs = 400 * KEY_LIFETIME_MS;
    const trusted = { ...key("a", 0), retiredAtMs: KEY_LIFETIME_MS };
    const later = { ...key("b", KEY_LIFETIME_MS), retiredAtMs: 2 * KEY_LIFETIME_MS };
    for (const one of [trusted, later, key("c", nowMs)]) world.state.issuerKey.set(one.id, one);
    expect(planKeyRotation(world.state, nowMs).keysToDelete).toEqual([later]);
    world.reconnect(shop1);
    expect(planKeyRotation(world.state, nowMs).keysToDelete).toEqual([later, trusted]);
  });

  test("a retired signing key is dropped only when neither nodes nor tokens need it", () => {
    const retired: IssuerKey = { ...key("a", 0), retiredAtMs: KEY_LIFETIME_MS };
    const nowMs = KEY_LIFETIME_MS + KEY_RETENTION_MS;
    const state = stateWith(retired, key("b", nowMs));
    expect(planKeyRotation(state, nowMs - 1).keysToDelete).toEqual([]);
    expect(planKeyRotation(state, nowMs).keysToDelete).toEqual([retired]);
    const token = {
      id: asId<"token">("t"),
      index: 1,
      name: "t",
      role: "viewer",
      createdAtMs: 5,
      expiresAtMs: nowMs * 2,
    } as const;
    state.userToken.set("t", token);
    expect(planKeyRotation(state, nowMs).keysToDelete).toEqual([]);
    state.userToken.set("t", { ...token, revokedAtMs: 6 });
    expect(planKeyRotation(state, nowMs).keysToDelete).toEqual([retired]);
  });

  test("a new signing key is needed when the cluster has none", () => {
    expect(planKeyRotation(stateWith(), 1).needsNewKey).toBe(true);
  });
});
