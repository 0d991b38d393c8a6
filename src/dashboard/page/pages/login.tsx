// Shows the login of the dashboard that the ingress serves: a field for a token, or a button for an invitation. An
// invitation is used only after a click, because mail scanners and link previews may run the page's scripts.

import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { FailureNotice } from "../components/components.tsx";
import { useSubmission } from "../components/dialog.tsx";
import { logIn } from "../data/socket.ts";

export function Login({ invitation }: { readonly invitation?: string }): VNode {
  const { isBusy, failure, submit } = useSubmission();
  useEffect(() => void (document.title = "Log in · davit"), []);
  const logInWith = async (form: FormData): Promise<void> => {
    await logIn(invitation ?? (form.get("token") as string));
    if (invitation !== undefined) history.replaceState(null, "", "#/");
    location.reload();
  };
  return (
    <main>
      <form
        class="panel login"
        onSubmit={(event) => {
          event.preventDefault();
          submit(() => logInWith(new FormData(event.currentTarget)));
        }}
      >
        <h1 class="row tight">
          <img src="/icon.svg" alt="" width={28} height={28} />
          Log in to davit
        </h1>
        {invitation === undefined ? (
          <>
            <label>
              Token
              <input name="token" type="password" autocomplete="current-password" maxLength={2_000} required />
            </label>
            <p class="dim">
              No token, or has your access ended? Ask an admin for a link: <code>davit dashboard invite NAME</code>
            </p>
          </>
        ) : (
          <p>You are invited to the dashboard of this cluster. The link logs in one browser, once.</p>
        )}
        <FailureNotice failure={failure} />
        <button class="main">{isBusy ? "Logging in…" : "Log in"}</button>
        {invitation !== undefined && failure !== undefined && (
          <p>
            Have you used this link in this browser, or do you have a token? <a href="/">Go to the dashboard</a>
          </p>
        )}
      </form>
    </main>
  );
}
