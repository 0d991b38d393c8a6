// Defines the dependencies that are shared by the parts of one coordinator in a primary/standby pair.

import type { MemberIdentity } from "#core/pair/pair-record.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { PairNetwork } from "#ports/pair.ts";
import type { LocalData } from "./local-data.ts";
import type { RunningTime } from "./running-time.ts";

export type PairContext = {
  readonly identity: MemberIdentity;
  readonly localData: LocalData;
  readonly network: PairNetwork;
  readonly clock: Clock;
  readonly runningTime: RunningTime;
  readonly log: Log;
};
