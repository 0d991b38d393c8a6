// Renders the confirmation dialog for changes. It describes the effect, and shows the error if the change is refused.
// The dialog is mounted at page level, so it stays open when the component that opened it unmounts.

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Failure } from "../../protocol.ts";
import { Store, useStore } from "../data/store.ts";
import { FailureNotice, titleOf } from "./components.tsx";
import { ConsentDialog } from "./dangers.tsx";

const TOAST_MS = 5_000;

export type DialogAction = {
  /** The label of the button that opens the dialog. It also labels the confirm button, unless `confirmLabel` is set. */
  readonly buttonLabel: string;
  readonly confirmLabel?: string;
  /** The name of the service, node or other object that the action changes. Absent if the action creates it. */
  readonly subject?: string;
  readonly effectText: string;
  readonly fields?: ComponentChildren;
  /** Set if the change replaces or deletes data. The confirm button is then red. */
  readonly isDestructive?: boolean;
  /** Shown when `run` has succeeded. The default says only that the change was accepted. */
  readonly successMessage?: string;
  /** Performs the change. `field` returns the value of a form field by name. */
  readonly run: (field: (name: string) => string, form: FormData) => Promise<unknown>;
};

const openActionStore = new Store<DialogAction | undefined>(undefined);
export const toastStore = new Store("");

export function DialogActionButton({
  action,
  isPrimary,
}: {
  readonly action: DialogAction;
  readonly isPrimary?: boolean;
}): VNode {
  return (
    <button class={isPrimary === true ? "main" : ""} onClick={() => openActionStore.set(action)}>
      {action.buttonLabel}
    </button>
  );
}

export function Dialogs(): VNode {
  const action = useStore(openActionStore);
  const toast = useStore(toastStore);
  useEffect(() => {
    const timer = setTimeout(() => toastStore.set(""), TOAST_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  return (
    <>
      {action && <Dialog key={action} action={action} />}
      <ConsentDialog />
      <div role="status">{toast && <p class="toast">{toast}</p>}</div>
    </>
  );
}

type Submission = {
  readonly isBusy: boolean;
  readonly failure: Failure | undefined;
  readonly submit: (action: () => Promise<void>) => void;
};

/** Runs one async action at a time, and stores the error of the last action. */
export function useSubmission(): Submission {
  const [{ isBusy, failure }, setState] = useState<{ isBusy: boolean; failure?: Failure }>({ isBusy: false });
  const submit: Submission["submit"] = (action) => {
    if (isBusy) return;
    setState({ isBusy: true });
    action().then(
      () => setState({ isBusy: false }),
      (error: Failure) => setState({ isBusy: false, failure: error }),
    );
  };
  return { isBusy, failure, submit };
}

function Dialog({ action }: { readonly action: DialogAction }): VNode {
  const {
    buttonLabel,
    confirmLabel = buttonLabel,
    subject,
    effectText,
    fields,
    isDestructive,
    successMessage,
    run,
  } = action;
  const dialog = useRef<HTMLDialogElement>(null);
  const { isBusy, failure, submit } = useSubmission();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const runAction = async (form: FormData): Promise<void> => {
    await run((name) => (form.get(name) as string | null) ?? "", form).catch((error: Failure) => {
      // the user closed the dialog while waiting, so show the error as a toast
      if (dialog.current === null) toastStore.set(error.message);
      throw error;
    });
    toastStore.set(successMessage ?? `${buttonLabel}: accepted for ${subject}`);
    dialog.current?.close();
  };
  return (
    <dialog
      ref={dialog}
      aria-labelledby="change"
      onClose={() => openActionStore.value === action && openActionStore.set(undefined)}
    >
      <form
        onSubmit={(event) => {
          event.preventDefault();
          submit(() => runAction(new FormData(event.currentTarget)));
        }}
      >
        <h2 id="change">{subject === undefined ? buttonLabel : `${buttonLabel}: ${titleOf("services", subject)}`}</h2>
        <p>{effectText}</p>
        {fields}
        <FailureNotice failure={failure} />
        <div class="row end">
          <button type="button" onClick={() => dialog.current?.close()}>
            {isBusy ? "Close" : "Cancel"}
          </button>
          <button class={isDestructive ? "main bad" : "main"}>
            {isBusy ? "Waiting for the coordinator…" : confirmLabel}
          </button>
        </div>
      </form>
    </dialog>
  );
}
