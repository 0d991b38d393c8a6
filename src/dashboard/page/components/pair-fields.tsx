// Renders form fields for name-value pairs, such as environment variables and labels. Only changed pairs are sent.

import type { VNode } from "preact";
import { useState } from "preact/hooks";

type Values = Readonly<Record<string, string>>;
type Pair = readonly [name: string, value: string];

/** `prefilledPair` is filled in at the start, and is sent as if the user had typed it. */
export function KeyValueFields({
  values,
  prefilledPair,
}: {
  readonly values: Values;
  readonly prefilledPair?: Pair | undefined;
}): VNode {
  const [originalValues] = useState(values);
  const [pairs, setPairs] = useState<readonly Pair[]>(
    Object.entries({ ...values, ...(prefilledPair && { [prefilledPair[0]]: prefilledPair[1] }) }),
  );
  // the last row is empty, for adding a pair
  const rows: readonly Pair[] = [...pairs, ["", ""]];
  const setPair = (index: number, pair: Pair): void => setPairs(pairs.toSpliced(index, 1, pair));
  return (
    <>
      <input type="hidden" name="pairs" value={JSON.stringify([originalValues, pairs])} />
      {rows.map(([name, value], index) => (
        <div class="pair">
          <input
            aria-label={`Name ${index + 1}`}
            placeholder="add a name"
            required={value !== ""}
            value={name}
            spellcheck={false}
            onInput={(event) => setPair(index, [event.currentTarget.value.trim(), value])}
          />
          <textarea
            aria-label={`Value ${index + 1}`}
            placeholder="value"
            onKeyDown={submitOnEnter}
            rows={Math.min(4, value.split("\n").length)}
            value={value}
            spellcheck={false}
            onInput={(event) => setPair(index, [name, event.currentTarget.value])}
          />
          {index < pairs.length && (
            <button type="button" aria-label={`Remove ${name}`} onClick={() => setPairs(pairs.toSpliced(index, 1))}>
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
export function submitOnEnter(event: KeyboardEvent): void {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  (event.currentTarget as HTMLTextAreaElement).form?.requestSubmit();
}

/**
 * Returns the changed pairs of a form that contains `KeyValueFields`. A removed name has the value `null`. Throws if
 * nothing changed or a name appears twice.
 */
export function changedKeyValues(readField: (name: string) => string): Record<string, string | null> {
  const [originalValues, rows] = JSON.parse(readField("pairs") || "[{},[]]") as [Values, readonly Pair[]];
  const pairs = rows.filter(([name]) => name !== "");
  const names = pairs.map(([name]) => name);
  const duplicate = names.find((name, index) => names.indexOf(name) < index);
  if (duplicate !== undefined) throw new Error(`${duplicate} is listed twice: remove one`);
  const changedEntries: (readonly [string, string | null])[] = pairs.filter(
    ([name, value]) => originalValues[name] !== value,
  );
  for (const name of Object.keys(originalValues)) if (!names.includes(name)) changedEntries.push([name, null]);
  if (changedEntries.length === 0) throw new Error("nothing was changed: edit a value, or fill in the empty row");
  return Object.fromEntries(changedEntries);
}
