// Combines the key tables of all Compose sections into one.

import type { KeyTable } from "../values/key-row.ts";
import { KnownKeys } from "../values/key-support.ts";
import { X_DAVIT_KEYS } from "../x-davit/service.ts";
import { DEPLOY_KEYS } from "./deploy.ts";
import { SERVICE_KEYS } from "./services.ts";
import { TOP_LEVEL_KEYS } from "./top-level.ts";

/** All Compose keys that davit recognizes, by path. */
export const KEYS: KeyTable = { ...TOP_LEVEL_KEYS, ...SERVICE_KEYS, ...DEPLOY_KEYS, ...X_DAVIT_KEYS };

export const KNOWN_KEYS = new KnownKeys(KEYS);
