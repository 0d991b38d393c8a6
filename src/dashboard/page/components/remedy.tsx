// Renders the text of a remedy. Each command in it is code, with a button that copies it.

import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { splitAtCommands } from "#core/base/commands-in-text.ts";
import { isOfferedForCopying } from "../../model/remedy-commands.ts";

export function RemedyText({ remedy }: { readonly remedy: string }): VNode {
  return <>{splitAtCommands(remedy).map(({ kind, text }) => (kind === "command" ? <Command text={text} /> : text))}</>;
}

function Command({ text }: { readonly text: string }): VNode {
  const code = useRef<HTMLElement>(null);
  const [label, setLabel] = useState("Copy");
  const copy = (): void => {
    if (code.current !== null) getSelection()?.selectAllChildren(code.current);
    // A page that is served over plain HTTP has no `navigator.clipboard`.
    setLabel(document.execCommand("copy") ? "Copied" : "Selected");
  };
  if (!isOfferedForCopying(text)) return <code>{text}</code>;
  return (
    <span class="command">
      <code ref={code}>{text}</code>
      <button type="button" aria-label={`${label} command`} title={text} onClick={copy} onBlur={() => setLabel("Copy")}>
        {label}
      </button>
    </span>
  );
}
