// Runs 50 updates, 10 versions that crash and 10 moves under load.

import { testRounds } from "../harness/updates/rounds.ts";

testRounds(10, 5);
