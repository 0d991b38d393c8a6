// Tells the prose of a Markdown page from its code, for the checks of the manual.

export type Line = { readonly number: number; readonly text: string; readonly isCode: boolean };

const FENCE = /^\s*```/;
const LIST_MARKER = /^\s*([-*]|\d+\.) /;
const CODE_INDENT = 4;

/** Returns the lines of a page. Code is fenced, or follows a blank line and is indented further than its list item. */
export function readLines(markdown: string): readonly Line[] {
  let isFenced = false;
  let mayBeCode = true;
  let listIndent = 0;
  return markdown.split("\n").map((text, index) => {
    const line = { number: index + 1, text };
    if (FENCE.test(text)) isFenced = !isFenced;
    if (isFenced || FENCE.test(text)) return { ...line, isCode: true };
    const indent = text.search(/\S/);
    if (mayBeCode && indent >= (indent < listIndent ? 0 : listIndent) + CODE_INDENT) return { ...line, isCode: true };
    mayBeCode = indent === -1;
    if (indent !== -1) listIndent = LIST_MARKER.exec(text)?.[0].length ?? Math.min(listIndent, indent);
    return { ...line, isCode: false };
  });
}
