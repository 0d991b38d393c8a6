// Creates a terminal that fills the frame of terminal.html. shell.tsx connects it to a task.

import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";

export type TerminalWindow = Window & { terminal?: Terminal };

const terminal = new Terminal({
  fontSize: 14,
  // With a line height of 1, the underscore of some fonts lies below its row and is cut off.
  lineHeight: 1.25,
  fontFamily: "ui-monospace, Menlo, Consolas, monospace",
  minimumContrastRatio: 4.5,
});
const fit = new FitAddon();
terminal.loadAddon(fit);
terminal.open(document.body);
fit.fit();
addEventListener("resize", () => fit.fit());
(window as TerminalWindow).terminal = terminal;
