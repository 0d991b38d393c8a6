// Renders the notification channels and the latest messages. A channel's address is a secret: the API never returns
// it, and the page does not keep it after the dialog has closed.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { NOTIFICATION_CHANNEL_KINDS, type NotificationChannelKind } from "#contract/base/constants.ts";
import type { NotificationChannelView, NotificationView } from "#contract/monitoring/notifications.ts";
import type { Tone } from "../../model/status.ts";
import type { Failure } from "../../protocol.ts";
import {
  Badge,
  DateTime,
  Heading,
  LoadingOrFailure,
  pluralize,
  RelativeTime,
  useShowMore,
} from "../components/components.tsx";
import { type DialogAction, DialogActionButton } from "../components/dialog.tsx";
import { Table } from "../components/table.tsx";
import { isAdmin, usageStore, useQuery, versionStore } from "../data/live.ts";
import { callApi } from "../data/socket.ts";

const INITIAL_MESSAGE_COUNT = 10;
const CHANNEL_TONES = { unused: "quiet", ok: "good", retrying: "warn", failing: "bad" } as const;
const DELIVERY_TONES = { pending: "busy", delivered: "good", failed: "bad" } as const;
const MESSAGE_TONES = { error: "bad", warning: "warn", info: "quiet" } as const;

/** For each kind of channel: its display name and an example address. */
const LABEL_AND_EXAMPLE_BY_KIND: Readonly<Record<NotificationChannelKind, readonly [label: string, example: string]>> =
  {
    webhook: ["Webhook", "https://example.org/davit"],
    ntfy: ["ntfy", "https://ntfy.example.org/TOPIC"],
    slack: ["Slack", "https://hooks.slack.com/services/…"],
    discord: ["Discord", "https://discord.com/api/webhooks/…"],
    telegram: ["Telegram", "https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT"],
    email: ["E-mail", "smtp://USER:PASSWORD@HOST:587?from=davit@example.org&to=you@example.org"],
    ping: ["Ping each minute", "https://hc-ping.com/UUID"],
  };

type SigningSecret = { readonly channel: string; readonly secret: string };

export function Notifications(): VNode {
  const [changeCount, setChangeCount] = useState(0);
  const [signingSecret, setSigningSecret] = useState<SigningSecret>();
  const reload = (): void => setChangeCount((count) => count + 1);
  // deliveries cause no event, so the lists are reloaded with each usage update, every five seconds
  const refreshKey = `${changeCount} ${usageStore.value?.at}`;
  const { value: channels, failure } = useQuery("GET /v1/notification-channels", {}, refreshKey);
  const onAdded = (secret: SigningSecret | undefined): void => {
    setSigningSecret(secret ?? signingSecret);
    reload();
  };
  const onRemoved = (name: string): void => {
    setSigningSecret((shown) => (shown?.channel === name ? undefined : shown));
    reload();
  };
  return (
    <>
      <Heading title="Notifications">
        {isAdmin() && <DialogActionButton isPrimary action={addChannel(onAdded)} />}
      </Heading>
      <p class="tools dim">davit sends each problem and its end to all channels.</p>
      {signingSecret && <SigningSecretNotice {...signingSecret} onHide={() => setSigningSecret(undefined)} />}
      {channels === undefined ? (
        <LoadingOrFailure failure={failure} description="the channels" />
      ) : (
        <ChannelTable channels={channels} onChange={reload} onRemoved={onRemoved} />
      )}
      {versionStore.value?.caller?.stack === undefined && <Messages refreshKey={refreshKey} />}
    </>
  );
}

function SigningSecretNotice({ channel, secret, onHide }: SigningSecret & { readonly onHide: () => void }): VNode {
  return (
    <section class="notice busy" aria-label="Signing key">
      <p>
        This key verifies the signatures of <b>{channel}</b>. Store it now: it is not shown again.
      </p>
      <pre>{secret}</pre>
      <div class="row">
        <button onClick={onHide}>Hide the key</button>
      </div>
    </section>
  );
}

type ChannelTableProps = {
  readonly channels: readonly NotificationChannelView[];
  readonly onChange: () => void;
  readonly onRemoved: (name: string) => void;
};

function ChannelTable({ channels, onChange, onRemoved }: ChannelTableProps): VNode {
  return (
    <Table
      pluralNoun="channels"
      emptyHint="Without one, nobody is told when something breaks."
      rows={channels}
      keyOf={({ name }) => name}
      columns={{
        Channel: ({ name }) => name,
        Kind: ({ kind }) => LABEL_AND_EXAMPLE_BY_KIND[kind][0],
        State: ({ state, error, pending }) => (
          <span>
            <Badge status={[CHANNEL_TONES[state], state]} /> {error}
            {pending > 0 && ` (${pluralize(pending, "message")} waiting)`}
          </span>
        ),
        "Last delivery": ({ lastDeliveredAt }) => (lastDeliveredAt ? <RelativeTime at={lastDeliveredAt} /> : "none"),
        Actions: (channel) =>
          isAdmin() && (
            <span class="row tight">
              <DialogActionButton action={testChannel(channel, onChange)} />
              <DialogActionButton action={removeChannel(channel, onRemoved)} />
            </span>
          ),
      }}
    />
  );
}

function Messages({ refreshKey }: { readonly refreshKey: string }): VNode {
  const { value: messages, failure } = useQuery("GET /v1/notifications", {}, refreshKey);
  const [visibleMessages, showMoreButton] = useShowMore(messages ?? [], INITIAL_MESSAGE_COUNT);
  return (
    <>
      <h2>Recent messages</h2>
      {messages === undefined && <LoadingOrFailure failure={failure} description="the messages" />}
      {messages?.length === 0 && <p class="empty">davit has sent no messages yet.</p>}
      <div class="group">
        {visibleMessages.map((message) => (
          <Message key={message.id} message={message} />
        ))}
      </div>
      {showMoreButton}
    </>
  );
}

function Message({ message }: { readonly message: NotificationView }): VNode {
  const { kind, severity, title, text, createdAt, deliveries } = message;
  const tone: Tone = kind === "resolved" ? "good" : MESSAGE_TONES[severity];
  return (
    <article class={`notice ${tone}`} aria-label={title}>
      <p class="row">
        <b>{title}</b>
        <span class="dim">
          <DateTime at={createdAt} />
        </span>
      </p>
      <p class="lines">{text}</p>
      <p class="row">
        {deliveries.map(({ channel, state, error }) => (
          <span>
            <Badge status={[DELIVERY_TONES[state], state]} /> {channel}
            {state !== "delivered" && error && `: ${error}`}
          </span>
        ))}
      </p>
    </article>
  );
}

function addChannel(onAdded: (secret: SigningSecret | undefined) => void): DialogAction {
  return {
    buttonLabel: "Add channel",
    confirmLabel: "Add",
    effectText: "The coordinator stores the address encrypted, and never shows it again.",
    successMessage: 'The channel was added. Press "Test" to try it',
    fields: <ChannelFields />,
    run: async (field) => {
      const [kind, name] = [field("kind") as NotificationChannelKind, field("name").trim()];
      const body = { kind, address: field("address").trim(), ...(name === "" ? {} : { name }) };
      const added = await callApi("POST /v1/notification-channels", { body }).catch((error: Failure) =>
        Promise.reject(
          error.code === "already_exists" ? { ...error, hint: "choose another name, or remove that channel" } : error,
        ),
      );
      onAdded(added.signingSecret === undefined ? undefined : { channel: added.name, secret: added.signingSecret });
    },
  };
}

function ChannelFields(): VNode {
  const [kind, setKind] = useState<NotificationChannelKind>("ntfy");
  return (
    <>
      <label>
        Kind
        <select
          name="kind"
          value={kind}
          onChange={(event) => setKind(event.currentTarget.value as NotificationChannelKind)}
        >
          {NOTIFICATION_CHANNEL_KINDS.map((option) => (
            <option value={option}>{LABEL_AND_EXAMPLE_BY_KIND[option][0]}</option>
          ))}
        </select>
      </label>
      <label>
        Address
        <input name="address" required autocomplete="off" autocapitalize="off" spellcheck={false} />
      </label>
      <p class="dim">
        For example <code>{LABEL_AND_EXAMPLE_BY_KIND[kind][1]}</code>
        {kind === "ping" && ". It gets no messages. A service that expects the pings notices a dead coordinator."}
      </p>
      <label>
        Name (optional)
        <input name="name" placeholder={kind} autocomplete="off" autocapitalize="off" spellcheck={false} />
      </label>
    </>
  );
}

function testChannel({ name, kind }: NotificationChannelView, onChange: () => void): DialogAction {
  return {
    buttonLabel: "Test",
    confirmLabel: "Send",
    subject: name,
    effectText: `The coordinator sends ${kind === "ping" ? "a ping" : "a test message"} to this channel now.`,
    successMessage: `${name} has accepted the test`,
    run: async () => {
      const { ok, error } = await callApi("POST /v1/notification-channels/{name}/test", { name });
      onChange();
      if (!ok) throw new Error(`the test of ${name} failed: ${error}`);
    },
  };
}

function removeChannel({ name }: NotificationChannelView, onRemoved: (name: string) => void): DialogAction {
  return {
    buttonLabel: "Remove",
    subject: name,
    effectText: "davit sends nothing more to this channel, and deletes its address and its waiting messages.",
    isDestructive: true,
    successMessage: `The channel ${name} was removed`,
    run: () => callApi("DELETE /v1/notification-channels/{name}", { name }).then(() => onRemoved(name)),
  };
}
