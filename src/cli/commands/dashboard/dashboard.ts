// Defines `davit dashboard`, which by default serves the dashboard on this machine until Ctrl-C.

import { buildCommand, buildRouteMap } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { booleanFlag, parsedFlag } from "../../base/flags.ts";
import { DASHBOARD_SHARING_COMMANDS } from "./dashboard-sharing.ts";

type DashboardFlags = { readonly port?: number; readonly noOpen: boolean };

const dashboardOpen = buildCommand<DashboardFlags, [], CliContext>({
  docs: {
    brief: "serve the dashboard on this machine and open it (default)",
    fullDescription:
      "Serves the dashboard at 127.0.0.1 and opens it in the browser. It reaches the coordinator like every other command, and has the same rights. Each printed link logs in one browser. Ctrl-C ends the dashboard and all its logins.",
  },
  parameters: {
    flags: {
      port: parsedFlag("PORT", parsePort, "port on 127.0.0.1 (default: a free one)"),
      noOpen: booleanFlag("only print the link, start no browser"),
    },
  },
  async func({ port = 0, noOpen }) {
    const client = await this.client();
    // Make one request first, so that a wrong address or token is reported here and not in the browser.
    await client("GET /v1/version");
    const [{ serveDashboard }, { loadAssets }, { openBrowser }] = await Promise.all([
      import("#dashboard/server.ts"),
      import("#dashboard/assets.ts"),
      import("./dashboard-browser.ts"),
    ]);
    const server = serveDashboard({
      client,
      loadUpload: async (upload) =>
        (await import("#dashboard/load-upload.ts")).loadUpload(upload, await this.loadNextRunTime()),
      assets: await loadAssets(),
      port,
      onLogin: () => {
        removeLinkFile?.();
        printInfo(this, "a browser has logged in. Link for another browser:");
        printResult(this, server.loginLink());
      },
    });
    printInfo(this, "the dashboard runs until you press Ctrl-C. This link logs in one browser:");
    printResult(this, server.loginLink());
    const removeLinkFile = noOpen ? undefined : openBrowser(this, server.loginLink());
    await new Promise<void>((resolve) => void this.onInterrupt(resolve));
    removeLinkFile?.();
    server.stop();
  },
});

export const dashboard = buildRouteMap<string, CliContext>({
  routes: { open: dashboardOpen, ...DASHBOARD_SHARING_COMMANDS },
  defaultCommand: "open",
  docs: {
    brief: "open the dashboard in the browser, or share it with colleagues",
    fullDescription:
      "Without a command, serves the dashboard at 127.0.0.1 and opens it in the browser. For colleagues without the command line, enable it at a host name and invite them.",
  },
});

function parsePort(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new DavitError("invalid_input", `'${text}' is not a port: write a number from 1 to 65535`);
}
