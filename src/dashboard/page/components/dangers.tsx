// Shows the dangers of a change, and asks for consent when the coordinator has refused a change for them.

import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Danger } from "#core/base/errors.ts";
import { consentStore } from "../data/socket.ts";
import { useStore } from "../data/store.ts";
import { RemedyText } from "./remedy.tsx";

export function DangerList({ dangers = [] }: { readonly dangers: readonly Danger[] | undefined }): VNode {
  return (
    <>
      {dangers.map(({ message, hint }) => (
        <div class="notice bad">
          <p>
            <b>Danger:</b> {message}
          </p>
          <p>
            To avoid it: <RemedyText remedy={hint} />
          </p>
        </div>
      ))}
    </>
  );
}

/** It opens above the dialog of the change, which keeps its fields. */
export function ConsentDialog(): VNode | null {
  const question = useStore(consentStore);
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), [question]);
  if (question === undefined) return null;
  const answer = (agrees: boolean): void => {
    consentStore.set(undefined);
    question.answer(agrees);
  };
  return (
    <dialog ref={dialog} aria-labelledby="dangers" onCancel={() => answer(false)}>
      <form onSubmit={(event) => (event.preventDefault(), answer(true))}>
        <h2 id="dangers">Nothing has changed yet</h2>
        <DangerList dangers={question.dangers} />
        <div class="row end">
          <button type="button" autofocus onClick={() => answer(false)}>
            Cancel
          </button>
          <button class="main bad">Go on anyway</button>
        </div>
      </form>
    </dialog>
  );
}
