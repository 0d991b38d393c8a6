// Defines what the parts of a member share.

import type { MemberIdentity } from "../../core/pair/row.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { PairNetwork } from "../../ports/pair.ts";
import type { OwnData } from "./own-data.ts";
import type { RunningTime } from "./running-time.ts";

export type PairContext = {
  readonly identity: MemberIdentity;
  readonly own: OwnData;
  readonly network: PairNetwork;
  readonly clock: Clock;
  readonly time: RunningTime;
  readonly log: Log;
};
