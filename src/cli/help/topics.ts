// Renders `davit help TOPIC`. Pages stay Markdown, which reads well in a terminal. Each link is replaced by the
// command that shows the linked page. Pure.

import type { Application } from "@stricli/core";
import { closestMatch } from "#core/base/closest-match.ts";
import { DavitError } from "#core/base/errors.ts";
import type { CliContext } from "../base/context.ts";
import { renderHelp } from "./help.ts";
import { PAGES } from "./pages.ts";

type CommandTree = Application<CliContext>["root"];

const IMAGE = /^!\[.*\]\(.*\)\n+/gm;
/** A link within the repository: its text, the file, and the section. */
const LINK = /\[([^\]]+)\]\(([\w./-]*)(?:#([\w-]+))?\)/g;

/**
 * Returns the page that `word` names. If a command has the same name, the command's help precedes the page. Returns
 * undefined if there is no such page. Throws `invalid_input` if `word` looks like a mistyped page name.
 */
export function renderTopic(word: string, root: CommandTree): string | undefined {
  // Coordinators and agents of earlier releases name pages by their path.
  const topic = word.replace(/^docs\//, "").replace(/\.md$/, "");
  const entries = "getAllEntries" in root ? root.getAllEntries() : [];
  const commands = new Map(entries.map(({ name, target }) => [name["convert-camel-to-kebab"], target]));
  const page = PAGES.get(topic);
  if (page === undefined) {
    const closest = closestMatch(topic, [...commands.keys(), ...PAGES.keys()]);
    if (closest === undefined || !PAGES.has(closest)) return undefined;
    throw new DavitError("invalid_input", `there is no topic '${word}'; did you mean \`davit help ${closest}\`?`, {
      hint: "`davit help topics` lists all pages of the manual",
    });
  }
  const command = commands.get(word);
  return `${command === undefined ? "" : `${renderHelp(["davit", word], command)}\n\n`}${renderPage(page)}`;
}

function renderPage(markdown: string): string {
  return markdown.replaceAll(IMAGE, "").replaceAll(LINK, (_, text: string, file: string, section?: string) => {
    if (file === "") return text;
    const topic = file === "README.md" ? "topics" : file.replace(/\.md$/, "");
    const path = file.startsWith("../") ? file.slice("../".length) : `docs/${file}`;
    const page = PAGES.has(topic) ? `\`davit help ${topic}\`` : `${path} in davit's sources`;
    const target = section === undefined ? page : `${page}, under "${section.replaceAll("-", " ")}"`;
    return text === file || text === path ? target : `${text} (${target})`;
  });
}
