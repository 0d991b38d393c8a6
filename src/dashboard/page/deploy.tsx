// Renders the Deploy page: the user pastes or uploads a Compose file, reads the plan and confirms it. Any edit hides
// the plan, so the plan on screen always matches the files to deploy.

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { bytes } from "../../cli/render/units.ts";
import { textOfFile } from "../../compose/tree/disk.ts";
import type { DeployView } from "../../contract/stacks.ts";
import { MAX_UPLOAD_BYTES, type Upload } from "../protocol.ts";
import { toastStore, useSubmission } from "./dialog.tsx";
import { Badge, count, Failed, Heading } from "./parts.tsx";
import { call } from "./socket.ts";
import { Store, useStore } from "./store.ts";
import { Table } from "./table.tsx";

const TONES = { create: "good", update: "busy", remove: "bad", unchanged: "quiet" } as const;
const EXAMPLE = 'services:\n  web:\n    image: nginx:1.27-alpine\n    ports: ["8080:80"]';

/** Keeps the draft while the user visits other pages. It stays in memory only, because it may contain passwords. */
const draftStore = new Store<Upload>({ name: "", compose: "", variables: "", files: [] });

function edit(change: Partial<Upload>): void {
  draftStore.set({ ...draftStore.value, ...change });
}

export function Deploy(): VNode {
  const draft = useStore(draftStore);
  const [planned, setPlanned] = useState<{ readonly of: Upload; readonly plan: DeployView }>();
  const { isBusy, failure, submit } = useSubmission();
  const result = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if ((planned ?? failure) !== undefined) result.current?.focus();
  }, [planned, failure]);
  const showPlan = async (): Promise<void> => {
    setPlanned(undefined);
    setPlanned({ of: draft, plan: await send(draft) });
  };
  const confirm = async ({ index, stack }: DeployView): Promise<void> => {
    setPlanned(undefined);
    await send({ ...draft, confirmed: { index } });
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
          <Fields draft={draft} submit={submit} />
          <div>
            <button class="main">Show the plan</button>
          </div>
        </form>
        <div ref={result} tabIndex={-1}>
          <Failed failure={failure} />
          {planned?.of === draft ? (
            <Plan plan={planned.plan} onConfirm={() => submit(() => confirm(planned.plan))} />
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

function Fields({
  draft,
  submit,
}: {
  readonly draft: Upload;
  readonly submit: (work: () => Promise<void>) => void;
}): VNode {
  const text = (key: "name" | "compose" | "variables") => ({
    value: draft[key],
    spellcheck: false,
    onInput: (event: Event) => edit({ [key]: (event.currentTarget as HTMLInputElement).value }),
  });
  const chosen = (take: (file: File) => Promise<void>) => (event: Event) => {
    const input = event.currentTarget as HTMLInputElement;
    const files = [...(input.files ?? [])];
    // reset the input, so that the same file can be selected again after an edit
    input.value = "";
    submit(async () => {
      checkSize(files.reduce((sum, { size }) => sum + size, 0));
      for (const file of files) await take(file);
    });
  };
  return (
    <>
      <label>
        Stack name
        <input {...text("name")} placeholder="default: the name in the file" />
      </label>
      <label>
        Compose file
        <textarea {...text("compose")} rows={15} wrap="off" required placeholder={EXAMPLE} />
      </label>
      <label>
        Or upload it
        <input type="file" onChange={chosen(async (file) => edit({ compose: await textOf(file) }))} />
      </label>
      <label>
        Variables
        <textarea {...text("variables")} rows={2} placeholder="NAME=value on each line, as in .env" />
      </label>
      <label>
        More files that it names, such as configs
        <input type="file" multiple onChange={chosen(addFile)} />
      </label>
      {draft.files.map((file) => (
        <div>
          <button type="button" onClick={() => edit({ files: draft.files.filter((each) => each !== file) })}>
            Remove ./{file.name}
          </button>
        </div>
      ))}
    </>
  );
}

function Plan({
  plan: { stack, steps, warnings },
  onConfirm,
}: {
  readonly plan: DeployView;
  readonly onConfirm: () => void;
}): VNode {
  const changes = steps.filter(({ kind }) => kind !== "unchanged");
  const removed = steps.filter(({ kind }) => kind === "remove").map(({ subject }) => `${subject.kind} ${subject.name}`);
  return (
    <section class="panel">
      <h2>
        Plan for {stack}: {changes.length === 0 ? "nothing to change" : count(changes.length, "change")}
      </h2>
      <Table
        of="steps"
        rows={[...new Set([...changes, ...steps])]}
        keyOf={({ subject }) => `${subject.kind} ${subject.name}`}
        columns={{
          Step: ({ kind }) => <Badge status={[TONES[kind], kind]} />,
          Subject: ({ subject }) => `${subject.kind} ${subject.name}`,
          Change: ({ kind, description, replacesTasks }) =>
            description + (kind === "update" && replacesTasks ? " (replaces its tasks)" : ""),
        }}
      />
      {warnings.map((warning) => (
        <p class="notice warn">{warning}</p>
      ))}
      {removed.length > 0 && (
        <p class="notice bad">The file replaces the whole stack. This removes {removed.join(", ")}.</p>
      )}
      {changes.length > 0 && (
        <div>
          <button class="main" onClick={onConfirm}>
            Deploy {stack}
          </button>
        </div>
      )}
    </section>
  );
}

async function send(upload: Upload): Promise<DeployView> {
  const { compose, variables, files } = upload;
  checkSize(files.reduce((sum, { data }) => sum + data.length * 0.75, new Blob([compose, variables]).size));
  return (await call({ kind: "deploy", upload: { ...upload, name: upload.name.trim() } }).result) as DeployView;
}

function checkSize(size: number): void {
  if (size > MAX_UPLOAD_BYTES)
    throw new Error(
      `the files have ${bytes(size)}, and the limit is ${bytes(MAX_UPLOAD_BYTES)}: put large ones into the image`,
    );
}

async function textOf(file: File): Promise<string> {
  const found = textOfFile({ kind: "file", bytes: new Uint8Array(await file.arrayBuffer()), isExecutable: false });
  if ("fault" in found) throw new Error(`${file.name} ${found.fault}: save it as UTF-8`);
  return found.text;
}

async function addFile(file: File): Promise<void> {
  const { name } = file;
  if (name === ".env") return edit({ variables: await textOf(file) });
  const data = btoa(Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(""));
  edit({ files: [...draftStore.value.files.filter((each) => each.name !== name), { name, data }] });
}
