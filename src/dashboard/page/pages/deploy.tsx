// Renders the Deploy page: the user pastes or uploads a Compose file, reads the plan and confirms it. Any edit hides
// the plan, so the plan on screen always matches the files to deploy.

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { describeOrder } from "#client/update-order.ts";
import { textOfFile } from "#compose/tree/disk.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { MAX_UPLOAD_BYTES, type ComposeUpload } from "../../protocol.ts";
import { Badge, pluralize, FailureNotice, Heading } from "../components/components.tsx";
import { DangerList } from "../components/dangers.tsx";
import { toastStore, useSubmission } from "../components/dialog.tsx";
import { Table } from "../components/table.tsx";
import { base64Of } from "../data/files.ts";
import { mayDeploy } from "../data/live.ts";
import { callWithConsent } from "../data/socket.ts";
import { Store, useStore } from "../data/store.ts";

const STEP_TONES = { create: "good", update: "busy", remove: "bad", unchanged: "quiet" } as const;
const EXAMPLE = 'services:\n  web:\n    image: nginx:1.27-alpine\n    ports: ["8080:80"]';
const EMPTY_DRAFT: ComposeUpload = { name: "", compose: "", variables: "", files: [] };

/** Keeps the draft while the user visits other pages. It stays in memory only, because it may contain passwords. */
const draftStore = new Store(EMPTY_DRAFT);

function editDraft(change: Partial<ComposeUpload>): void {
  draftStore.set({ ...draftStore.value, ...change });
}

export function Deploy(): VNode {
  if (mayDeploy()) return <DeployForm />;
  return (
    <>
      <Heading title="Deploy" />
      <p class="empty">Viewers cannot deploy. Ask an admin for the role deployer.</p>
    </>
  );
}

function DeployForm(): VNode {
  const draft = useStore(draftStore);
  const [plannedDeploy, setPlannedDeploy] = useState<{ readonly draft: ComposeUpload; readonly plan: DeployView }>();
  const { isBusy, failure, submit } = useSubmission();
  const resultPanel = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if ((plannedDeploy ?? failure) !== undefined) resultPanel.current?.focus();
  }, [plannedDeploy, failure]);
  const showPlan = async (): Promise<void> => {
    setPlannedDeploy(undefined);
    setPlannedDeploy({ draft, plan: await sendUpload(draft) });
  };
  const confirm = async ({ index, stack, dangers }: DeployView): Promise<void> => {
    setPlannedDeploy(undefined);
    await sendUpload({ ...draft, confirmed: { index } }, dangers);
    draftStore.set(EMPTY_DRAFT);
    toastStore.set(`Deploy: accepted for ${stack}`);
    location.hash = "#/";
  };
  return (
    <>
      <Heading title="Deploy" />
      <div class="halves">
        <form
          onSubmit={(event) => {
            event.preventDefault();
            submit(showPlan);
          }}
        >
          <DraftFields draft={draft} submit={submit} />
          <div>
            <button class="main">Show the plan</button>
          </div>
        </form>
        <div ref={resultPanel} tabIndex={-1}>
          <FailureNotice failure={failure} />
          {plannedDeploy?.draft === draft ? (
            <DeployPlan plan={plannedDeploy.plan} onConfirm={() => submit(() => confirm(plannedDeploy.plan))} />
          ) : (
            failure === undefined && (
              <p class="empty">
                {isBusy
                  ? "Waiting for the coordinator…"
                  : "The plan appears here. Nothing changes before you confirm it."}
              </p>
            )
          )}
        </div>
      </div>
    </>
  );
}

function DraftFields({
  draft,
  submit,
}: {
  readonly draft: ComposeUpload;
  readonly submit: (action: () => Promise<void>) => void;
}): VNode {
  const textFieldProps = (key: "name" | "compose" | "variables") => ({
    value: draft[key],
    spellcheck: false,
    onInput: (event: Event) => editDraft({ [key]: (event.currentTarget as HTMLInputElement).value }),
  });
  const onFilesSelected = (handleFile: (file: File) => Promise<void>) => (event: Event) => {
    const input = event.currentTarget as HTMLInputElement;
    const files = [...(input.files ?? [])];
    // reset the input, so that the same file can be selected again after an edit
    input.value = "";
    submit(async () => {
      checkSize(files.reduce((sum, { size }) => sum + size, 0));
      for (const file of files) await handleFile(file);
    });
  };
  return (
    <>
      <label>
        Stack name
        <input {...textFieldProps("name")} placeholder="default: the name in the file" />
      </label>
      <label>
        Compose file
        <textarea {...textFieldProps("compose")} rows={15} wrap="off" required placeholder={EXAMPLE} />
      </label>
      <label>
        Or upload it
        <input
          type="file"
          onChange={onFilesSelected(async (file) => editDraft({ compose: await readFileText(file) }))}
        />
      </label>
      <label>
        Variables
        <textarea {...textFieldProps("variables")} rows={2} placeholder="NAME=value on each line, as in .env" />
      </label>
      <label>
        More files that the stack uses, such as configs
        <input type="file" multiple onChange={onFilesSelected(addFile)} />
      </label>
      {draft.files.map((file) => (
        <div>
          <button type="button" onClick={() => editDraft({ files: draft.files.filter((other) => other !== file) })}>
            Remove ./{file.name}
          </button>
        </div>
      ))}
    </>
  );
}

function DeployPlan({
  plan: { stack, steps, warnings, dangers },
  onConfirm,
}: {
  readonly plan: DeployView;
  readonly onConfirm: () => void;
}): VNode {
  const changes = steps.filter(({ kind }) => kind !== "unchanged");
  const removedSubjects = steps
    .filter(({ kind }) => kind === "remove")
    .map(({ subject }) => `${subject.kind} ${subject.name}`);
  return (
    <section class="panel">
      <h2>
        Plan for {stack}: {changes.length === 0 ? "nothing to change" : pluralize(changes.length, "change")}
      </h2>
      <Table
        pluralNoun="steps"
        rows={[...new Set([...changes, ...steps])]}
        keyOf={({ subject }) => `${subject.kind} ${subject.name}`}
        columns={{
          Step: ({ kind }) => <Badge status={[STEP_TONES[kind], kind]} />,
          Subject: ({ subject }) => `${subject.kind} ${subject.name}`,
          Change: ({ kind, description, replacesTasks, order }) =>
            description +
            (kind === "update" && replacesTasks ? " (replaces its tasks)" : "") +
            (order === undefined ? "" : `; ${describeOrder(order)}`),
        }}
      />
      {warnings.map((warning) => (
        <p class="notice warn">{warning}</p>
      ))}
      {removedSubjects.length > 0 && (
        <p class="notice bad">The file replaces the whole stack. This removes {removedSubjects.join(", ")}.</p>
      )}
      <DangerList dangers={dangers} />
      {/* A file without changes still ends the warning about a failed update that has gone back to it. */}
      <div>
        <button class={dangers === undefined ? "main" : "main bad"} onClick={onConfirm}>
          Deploy {stack}
          {dangers && " anyway"}
        </button>
      </div>
    </section>
  );
}

async function sendUpload(upload: ComposeUpload, agreed?: DeployView["dangers"]): Promise<DeployView> {
  const { compose, variables, files } = upload;
  // `data` is base64, so each character holds 0.75 bytes.
  checkSize(files.reduce((sum, { data }) => sum + data.length * 0.75, new Blob([compose, variables]).size));
  return (await callWithConsent(
    { kind: "deploy", upload: { ...upload, name: upload.name.trim() } },
    agreed,
  )) as DeployView;
}

function checkSize(size: number): void {
  if (size > MAX_UPLOAD_BYTES)
    throw new Error(
      `the files total ${formatBytes(size)}, and the limit is ${formatBytes(MAX_UPLOAD_BYTES)}: put large files into the image`,
    );
}

async function readFileText(file: File): Promise<string> {
  const decoded = textOfFile({ kind: "file", bytes: new Uint8Array(await file.arrayBuffer()), isExecutable: false });
  if ("error" in decoded) throw new Error(`${file.name} ${decoded.error}`);
  return decoded.text;
}

async function addFile(file: File): Promise<void> {
  const { name } = file;
  if (name === ".env") return editDraft({ variables: await readFileText(file) });
  const data = await base64Of(file);
  editDraft({ files: [...draftStore.value.files.filter((other) => other.name !== name), { name, data }] });
}
