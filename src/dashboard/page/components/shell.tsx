// Opens a shell in a task's container. The terminal runs in its own iframe, where the inline styles that xterm.js needs
// are allowed (see src/dashboard/handler.ts).

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Failure } from "../../protocol.ts";
import { startCall } from "../data/socket.ts";
import type { TerminalWindow } from "../terminal/terminal-frame.ts";
import { FailureNotice } from "./components.tsx";

type ShellStatus = { readonly text: string; readonly failure?: Failure };
type ShellOptions = {
  readonly task: string;
  readonly frame: HTMLIFrameElement;
  readonly setStatus: (status: ShellStatus) => void;
  readonly leaveTerminal: () => void;
};

const OPENING: ShellStatus = { text: "Opening the shell…" };
const OPEN: ShellStatus = { text: "Shift+Tab leaves the terminal. The shell ends when you leave this page." };

export function Shell({ task }: { readonly task: string }): VNode {
  const [frame, setFrame] = useState<HTMLIFrameElement>();
  const [frameKey, setFrameKey] = useState(0);
  const [{ text, failure }, setStatus] = useState(OPENING);
  const button = useRef<HTMLButtonElement>(null);
  useEffect(
    () => frame && openShell({ task, frame, setStatus, leaveTerminal: () => button.current?.focus() }),
    [task, frame],
  );
  return (
    <>
      <div class="row tools">
        <button ref={button} onClick={() => setFrameKey(frameKey + 1)}>
          New shell
        </button>
        <span class="dim" role="status">
          {text}
        </span>
      </div>
      <FailureNotice failure={failure} />
      <iframe
        key={frameKey}
        class="screen"
        title="Terminal"
        src="/terminal.html"
        onLoad={(event) => setFrame(event.currentTarget)}
      />
    </>
  );
}

/** Connects the terminal to a new shell. Returns a function that closes the shell. */
function openShell({ task, frame, setStatus, leaveTerminal }: ShellOptions): (() => void) | undefined {
  const frameWindow: TerminalWindow | null = frame.contentWindow;
  const terminal = frameWindow?.terminal;
  if (terminal === undefined) {
    setStatus({ text: "The terminal did not load. Reload the page." });
    return undefined;
  }
  setStatus(OPENING);
  terminal.focus();
  const { result, send, cancel } = startCall<string>(
    { kind: "shell", task, cols: terminal.cols, rows: terminal.rows },
    (chunks, droppedCount) => {
      setStatus(OPEN);
      if (droppedCount > 0) terminal.write("\r\ndavit: output came too fast, and some is left out\r\n");
      return new Promise<void>((resolve) => terminal.write(chunks.join(""), resolve));
    },
  );
  result.then(
    (code) => setStatus({ text: describeExit(code as number) }),
    (failure: Failure) => setStatus({ text: "", failure }),
  );
  terminal.onData((text) => send({ kind: "keys", text }));
  terminal.onResize((size) => send({ kind: "resize", ...size }));
  terminal.attachCustomKeyEventHandler((event) => {
    if (event.type !== "keydown" || event.key !== "Tab" || !event.shiftKey) return true;
    event.preventDefault();
    leaveTerminal();
    return false;
  });
  return cancel;
}

function describeExit(code: number): string {
  return `The shell ended with code ${code}.${code === 126 || code === 127 ? " If the image has no sh, run its own programs with davit service exec." : ""}`;
}
