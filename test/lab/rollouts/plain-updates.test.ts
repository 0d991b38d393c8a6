// Runs one update, one version that crashes and one move under load.

import { testRounds } from "../harness/updates/rounds.ts";

testRounds(1, 1);
