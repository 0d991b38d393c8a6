// Renders the confirmation dialog for changes. It shows the plan, and refuses the change if the plan is another one by
// then. The dialog is mounted at page level, so it stays open when the component that opened it unmounts.

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { deepEqual } from "#core/base/canonical.ts";
import type { Danger } from "#core/base/errors.ts";
import type { Failure } from "../../protocol.ts";
import { useAsyncValue } from "../data/live.ts";
import { consentStore } from "../data/socket.ts";
import { Store, useStore } from "../data/store.ts";
import { FailureNotice, LoadingOrFailure, titleOf } from "./components.tsx";
import { ConsentDialog, DangerList } from "./dangers.tsx";
import { RemedyText } from "./remedy.tsx";

const TOAST_MS = 5_000;

const PLAN_CHANGED: Failure = {
  code: "conflict",
  message: "nothing was changed, because the plan has changed since it was shown",
  hint: "read the new plan, and confirm again",
};
const SUBJECT_CHANGED: Failure = {
  code: "conflict",
  message: "nothing was changed, because somebody else has made a change since this dialog was opened",
  hint: "close the dialog, and open it again",
};

/** What the coordinator says that an action would do now. */
export type Plan = {
  readonly content: ComponentChildren;
  /** What the user agrees to, as plain data. The change is refused if it differs at the confirmation. */
  readonly terms: unknown;
  readonly warnings?: readonly string[];
  readonly dangers?: readonly Danger[] | undefined;
  /** For If-Match, which covers the time between the last reading of the plan and the change. */
  readonly index?: number | undefined;
};

export type DialogAction = {
  /** The label of the button that opens the dialog. It also labels the confirm button, unless `confirmLabel` is set. */
  readonly buttonLabel: string;
  readonly confirmLabel?: string;
  /** The name of the service, node or other object that the action changes. Absent if the action creates it. */
  readonly subject?: string;
  readonly effectText: string;
  readonly loadPlan?: () => Promise<Plan>;
  readonly fields?: ComponentChildren;
  /** Set if the change replaces or deletes data. The confirm button is then red. */
  readonly isDestructive?: boolean;
  /** Shown when `run` has succeeded. The default says only that the change was accepted. */
  readonly successMessage?: string;
  /** Performs the change. `field` returns the value of a form field by name. `index` is that of the plan. */
  readonly run: (
    field: (name: string) => string,
    more: { form: FormData; index: number | undefined },
  ) => Promise<unknown>;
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

export function closeDialogs(): void {
  consentStore.value?.answer(false);
  consentStore.set(undefined);
  openActionStore.set(undefined);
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

type ShownPlan = {
  readonly planText: ComponentChildren;
  /** Also set for an action without a plan. */
  readonly isShown: boolean;
  /** If the plan has changed, it shows the new one and rejects. */
  readonly runAsPlanned: (form: FormData) => Promise<void>;
};

function usePlan({ loadPlan, run }: DialogAction): ShownPlan {
  const [planCount, setPlanCount] = useState(1);
  const { value: plan, failure, isReloading } = useAsyncValue(async () => await loadPlan?.(), [planCount]);
  return {
    planText:
      loadPlan && (plan ? <PlanText plan={plan} /> : <LoadingOrFailure failure={failure} description="the plan" />),
    isShown: loadPlan === undefined || (plan !== undefined && isReloading !== true),
    runAsPlanned: async (form) => {
      const current = await loadPlan?.();
      if (plan !== undefined && !deepEqual(plan.terms, current?.terms)) {
        setPlanCount(planCount + 1);
        throw PLAN_CHANGED;
      }
      await run((name) => (form.get(name) as string | null) ?? "", { form, index: current?.index }).catch(
        (error: Failure) => Promise.reject(error.code === "out_of_sequence" ? SUBJECT_CHANGED : error),
      );
    },
  };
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
  } = action;
  const dialog = useRef<HTMLDialogElement>(null);
  const { isBusy, failure, submit } = useSubmission();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const { planText, isShown, runAsPlanned } = usePlan(action);
  // A dialog with fields is about what the user types, so Enter works before its plan has come.
  const awaitsPlan = fields === undefined && !isShown;
  const runAction = async (form: FormData): Promise<void> => {
    await runAsPlanned(form).catch((error: Failure) => {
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
        {planText}
        {fields}
        <FailureNotice failure={failure} />
        <div class="row end">
          <button type="button" onClick={() => dialog.current?.close()}>
            {isBusy ? "Close" : "Cancel"}
          </button>
          <button class={isDestructive ? "main bad" : "main"} disabled={awaitsPlan}>
            {isBusy ? "Waiting for the coordinator…" : confirmLabel}
          </button>
        </div>
      </form>
    </dialog>
  );
}

function PlanText({ plan: { content, warnings = [], dangers } }: { readonly plan: Plan }): VNode {
  return (
    <>
      {content}
      {warnings.map((warning) => (
        <p class="notice warn">
          <RemedyText remedy={warning} />
        </p>
      ))}
      <DangerList dangers={dangers} />
    </>
  );
}
