// Renders the list of secrets, the services and backups that use them, and the dialogs that create, change and remove a
// secret. The API never returns a secret's value, and the page discards an entered value when the dialog closes.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { SecretView } from "#contract/access/secrets.ts";
import { MAX_SECRET_BYTES } from "#contract/base/constants.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { Failure } from "../../protocol.ts";
import { Heading, Link, Links, LoadingOrFailure, type PageProps, RelativeTime } from "../components/components.tsx";
import { type DialogAction, DialogActionButton } from "../components/dialog.tsx";
import { submitOnEnter } from "../components/pair-fields.tsx";
import { Table } from "../components/table.tsx";
import { base64Of } from "../data/files.ts";
import { mayChange, useLastEvent, useQuery } from "../data/live.ts";
import { callApi } from "../data/socket.ts";

export function Secrets({ cluster }: PageProps): VNode {
  // Changes to services and volumes affect the "Used by" column, so reload after an event of any type.
  const { value, failure } = useQuery("GET /v1/secrets", {}, useLastEvent());
  return (
    <>
      <Heading title="Secrets">{mayChange({}) && <DialogActionButton isPrimary action={CREATE_SECRET} />}</Heading>
      <p class="tools dim">
        davit never shows a value. A secret of a stack gets a new value when you deploy its Compose file. You can remove
        a secret once nothing uses it.
      </p>
      {value === undefined ? (
        <LoadingOrFailure failure={failure} description="the secrets" />
      ) : (
        <Table
          pluralNoun="secrets"
          emptyHint="A secret holds a password, a key or a token for your services."
          rows={value}
          keyOf={({ name }) => name}
          filterTextOf={({ name, stack, services }) => [name, stack, ...services].join(" ")}
          columns={{
            Secret: ({ name }) => name,
            Stack: (secret) =>
              belongsToStack(cluster, secret) ? (
                <Link page="stacks" name={secret.stack} />
              ) : (
                (secret.stack ?? "none (shared)")
              ),
            "Used by": renderUsedBy,
            Changed: ({ updatedAt }) => <RelativeTime at={updatedAt} />,
            Actions: (secret) => <SecretButtons cluster={cluster} secret={secret} />,
          }}
        />
      )}
    </>
  );
}

/** Whether a service of the secret's own stack uses it. Only a deployment changes such a secret. */
function belongsToStack(cluster: Cluster, { stack, services }: SecretView): boolean {
  return (
    stack !== undefined &&
    [...cluster.services.values()].some((service) => service.stack === stack && services.includes(service.name))
  );
}

function isUsed({ services, volumes = [] }: SecretView): boolean {
  return services.length + volumes.length > 0;
}

function renderUsedBy(secret: SecretView): VNode | string {
  if (!isUsed(secret)) return "nothing";
  return (
    <span class="row">
      {secret.services.length > 0 && <Links page="services" names={secret.services} />}
      {secret.volumes?.map((name) => (
        <span>
          backups of <Link page="volumes" name={name} />
        </span>
      ))}
    </span>
  );
}

function SecretButtons({ cluster, secret }: { readonly cluster: Cluster; readonly secret: SecretView }): VNode | null {
  const canChange = mayChange({}) && secret.isRetained !== true && !belongsToStack(cluster, secret);
  const canRemove = mayChange(secret) && !isUsed(secret);
  if (!canChange && !canRemove) return null;
  return (
    <span class="row tight">
      {canChange && <DialogActionButton action={changeSecret(secret)} />}
      {canRemove && <DialogActionButton action={removeSecret(secret)} />}
    </span>
  );
}

const CREATE_SECRET: DialogAction = {
  buttonLabel: "Create secret",
  confirmLabel: "Create",
  effectText: "All stacks can use this secret. In a Compose file, declare it under secrets with external: true.",
  successMessage: "The secret was created",
  fields: (
    <>
      <label>
        Name
        <input name="name" required autocomplete="off" autocapitalize="off" spellcheck={false} />
      </label>
      <ValueFields />
    </>
  ),
  run: async (fieldValue, { form }) => {
    const name = fieldValue("name").trim();
    // an empty name, "." and ".." cannot be a part of the request's path
    if (/^\.{0,2}$/.test(name)) throw new Error("the name needs letters or digits, such as smtp_password");
    await callApi("PUT /v1/secrets/{name}", { name, body: { data: await readValue(form) } }).catch((error: Failure) =>
      Promise.reject(
        error.code === "already_exists"
          ? { ...error, hint: 'choose another name, or press "Change value" in its row' }
          : error,
      ),
    );
  },
};

function changeSecret({ name, index, services, volumes }: SecretView): DialogAction {
  return {
    buttonLabel: "Change value",
    subject: name,
    effectText:
      services.length === 0
        ? "The new value replaces the present one. No service uses this secret."
        : `davit makes a new version of ${services.join(", ")} and replaces the tasks.`,
    successMessage: `The value of ${name} was saved`,
    fields: (
      <>
        {volumes && (
          <p class="notice warn">
            The backups of {volumes.join(", ")} need this secret. If they are encrypted with it, davit refuses the
            change.
          </p>
        )}
        <ValueFields />
      </>
    ),
    run: async (_field, { form }) =>
      await callApi("PUT /v1/secrets/{name}", { name, body: { data: await readValue(form), replace: true } }, index),
  };
}

function removeSecret({ id, name, index }: SecretView): DialogAction {
  return {
    buttonLabel: "Remove",
    subject: name,
    effectText: "davit removes the secret. You cannot get its value back.",
    isDestructive: true,
    successMessage: `The secret ${name} was removed`,
    run: () => callApi("DELETE /v1/secrets/{name}", { name: id }, index),
  };
}

/** Uses a text area, because a password input would silently remove the line breaks of a pasted key. */
function ValueFields(): VNode {
  const [value, setValue] = useState("");
  return (
    <>
      <label>
        Value
        <textarea
          class="masked"
          name="value"
          rows={3}
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          onKeyDown={submitOnEnter}
          onInput={(event) => setValue(event.currentTarget.value)}
        />
      </label>
      {value !== value.trim() && <p class="notice warn">The value begins or ends with a space or line break.</p>}
      <label>
        Or take it from a file
        <input name="file" type="file" />
      </label>
    </>
  );
}

/** Returns the typed value or the file's content, in base64. */
async function readValue(form: FormData): Promise<string> {
  const [text, file] = [form.get("value") as string, form.get("file") as File];
  const hasFile = file.name !== "";
  if (hasFile && text !== "") throw new Error("there is both a value and a file: delete the value to use the file");
  if (!hasFile && text === "") throw new Error("the value is empty: type it, or choose a file");
  const content = hasFile ? file : new Blob([text]);
  if (content.size >= MAX_SECRET_BYTES)
    throw new Error(`the value is too large: a secret must be smaller than ${MAX_SECRET_BYTES / 1024} KB`);
  return await base64Of(content);
}
