// Loads some components only when they are first shown. Each of them needs much code, which would make the initial
// bundle larger.

import { lazy } from "./components.tsx";

export const VersionDiff = lazy("the differences", async () => (await import("./differences.tsx")).VersionDiff);
export const Graphs = lazy("the graphs", async () => (await import("./graphs.tsx")).Graphs);
export const Logs = lazy("the logs", async () => (await import("./logs.tsx")).Logs);
export const Shell = lazy("the terminal", async () => (await import("./shell.tsx")).Shell);
export const StackBackups = lazy("the backups", async () => (await import("./stack-backups.tsx")).StackBackups);
export const KeyValueFields = lazy("the fields", async () => (await import("./pair-fields.tsx")).KeyValueFields);
