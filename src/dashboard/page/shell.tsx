// Opens a shell in a task's container. The terminal runs in its own iframe, where the inline styles that xterm.js needs
// are allowed (see ../server.ts).

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Failure } from "../protocol.ts";
import { Failed } from "./parts.tsx";
import { call } from "./socket.ts";
import type { TerminalWindow } from "./terminal-frame.ts";

type Progress = { readonly text: string; readonly failure?: Failure };
type Session = {
  readonly task: string;
  readonly frame: HTMLIFrameElement;
  readonly tell: (progress: Progress) => void;
  readonly leave: () => void;
};

const OPENING: Progress = { text: "Opening the shell…" };
const OPEN: Progress = { text: "Shift+Tab leaves the terminal. The shell ends when you leave this page." };

export function Shell({ task }: { readonly task: string }): VNode {
  const [frame, setFrame] = useState<HTMLIFrameElement>();
  const [round, setRound] = useState(0);
  const [{ text, failure }, tell] = useState(OPENING);
  const button = useRef<HTMLButtonElement>(null);
  useEffect(() => frame && open({ task, frame, tell, leave: () => button.current?.focus() }), [task, frame]);
  return (
    <>
      <div class="row tools">
        <button ref={button} onClick={() => setRound(round + 1)}>
          New shell
        </button>
        <span class="dim" role="status">
          {text}
        </span>
      </div>
      <Failed failure={failure} />
      <iframe
        key={round}
        class="screen"
        title="Terminal"
        src="/terminal.html"
        onLoad={(event) => setFrame(event.currentTarget)}
      />
    </>
  );
}

/** Connects the terminal to a new shell. Returns a function that closes the shell. */
function open({ task, frame, tell, leave }: Session): (() => void) | undefined {
  const inner: TerminalWindow | null = frame.contentWindow;
  const terminal = inner?.terminal;
  if (terminal === undefined) {
    tell({ text: "The terminal did not load. Reload the page." });
    return undefined;
  }
  tell(OPENING);
  terminal.focus();
  const { result, send, cancel } = call<string>(
    { kind: "shell", task, cols: terminal.cols, rows: terminal.rows },
    (texts, skipped) => {
      tell(OPEN);
      if (skipped > 0) terminal.write("\r\ndavit: output came too fast, and some is left out\r\n");
      return new Promise<void>((resolve) => terminal.write(texts.join(""), resolve));
    },
  );
  result.then(
    (code) => tell({ text: endOf(code as number) }),
    (failure: Failure) => tell({ text: "", failure }),
  );
  terminal.onData((text) => send({ kind: "keys", text }));
  terminal.onResize((size) => send({ kind: "resize", ...size }));
  terminal.attachCustomKeyEventHandler((event) => {
    if (event.type !== "keydown" || event.key !== "Tab" || !event.shiftKey) return true;
    event.preventDefault();
    leave();
    return false;
  });
  return cancel;
}

function endOf(code: number): string {
  return `The shell ended with code ${code}.${code === 126 || code === 127 ? " If the image has no sh, run its own programs with davit service exec." : ""}`;
}
