// Loads the components that need a library on demand, so that the initial bundle stays small.

import { lazy } from "./components.tsx";

export const Graphs = lazy("the graphs", async () => (await import("./graphs.tsx")).Graphs);
export const Logs = lazy("the logs", async () => (await import("./logs.tsx")).Logs);
export const Shell = lazy("the terminal", async () => (await import("./shell.tsx")).Shell);
