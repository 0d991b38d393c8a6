// Renders form fields for name-value pairs, such as environment variables and labels. Only changed pairs are sent.

import type { VNode } from "preact";
import { useState } from "preact/hooks";

type Values = Readonly<Record<string, string>>;
type Pair = readonly [name: string, value: string];

export function Pairs({ values, proposed }: { readonly values: Values; readonly proposed?: Pair | undefined }): VNode {
  const [before] = useState(values);
  const [pairs, setPairs] = useState<readonly Pair[]>(
    Object.entries({ ...values, ...(proposed && { [proposed[0]]: proposed[1] }) }),
  );
  // the last row is empty, for adding a pair
  const rows: readonly Pair[] = [...pairs, ["", ""]];
  const put = (at: number, pair: Pair): void => setPairs(pairs.toSpliced(at, 1, pair));
  return (
    <>
      <input type="hidden" name="pairs" value={JSON.stringify([before, pairs])} />
      {rows.map(([name, value], at) => (
        <div class="pair">
          <input
            aria-label={`Name ${at + 1}`}
            placeholder="add a name"
            required={value !== ""}
            value={name}
            spellcheck={false}
            onInput={(event) => put(at, [event.currentTarget.value.trim(), value])}
          />
          <textarea
            aria-label={`Value ${at + 1}`}
            placeholder="value"
            onKeyDown={confirmOnEnter}
            rows={Math.min(4, value.split("\n").length)}
            value={value}
            spellcheck={false}
            onInput={(event) => put(at, [name, event.currentTarget.value])}
          />
          {at < pairs.length && (
            <button type="button" aria-label={`Remove ${name}`} onClick={() => setPairs(pairs.toSpliced(at, 1))}>
              Remove
            </button>
          )}
        </div>
      ))}
      {pairs.map(
        ([name, value]) =>
          value !== value.trim() && (
            <p class="notice warn">The value of {name} begins or ends with a space or line break.</p>
          ),
      )}
    </>
  );
}

/** Submits the form on Enter, as a single-line input does. Multi-line values are pasted, or typed with Shift+Enter. */
function confirmOnEnter(event: KeyboardEvent): void {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  (event.currentTarget as HTMLTextAreaElement).form?.requestSubmit();
}

/**
 * Returns the changes in a form with `PairFields`; null removes a name. Throws if nothing changed or a name appears
 * twice.
 */
export function changedPairs(field: (name: string) => string): Record<string, string | null> {
  const [before, rows] = JSON.parse(field("pairs") || "[{},[]]") as [Values, readonly Pair[]];
  const pairs = rows.filter(([name]) => name !== "");
  const names = pairs.map(([name]) => name);
  const twice = names.find((name, at) => names.indexOf(name) < at);
  if (twice !== undefined) throw new Error(`${twice} is there twice: remove one`);
  const changed: (readonly [string, string | null])[] = pairs.filter(([name, value]) => before[name] !== value);
  for (const name of Object.keys(before)) if (!names.includes(name)) changed.push([name, null]);
  if (changed.length === 0) throw new Error("nothing was changed: edit a value, or fill in the empty row");
  return Object.fromEntries(changed);
}
