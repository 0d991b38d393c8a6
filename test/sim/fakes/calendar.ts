// Provides the cron calendar for the simulation. It is the real one, which depends only on its arguments and the
// machine's time zone data.

import { createNextRunCalculator } from "#system/calendar.ts";

export const nextRunTime = createNextRunCalculator();
