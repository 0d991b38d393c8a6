// Finds what a sentence says about other stacks, for the filter of confined tokens. Stored events and the previous
// release's agents have only text, and after `upgrade --back` that release looks for the same words in what this one has
// stored. So these phrases cannot change. Decisions use a field, or the `kind` of an error. Pure.

/** The lists in which a name without an underscore, which could be an ordinary word, is known to be a name. */
const NAME_LISTS = [
  /(?<![\w.-]|, )[\w.-]+(?:, [\w.-]+)*(?= (?:also )?(?:uses?|mounts?|cannot run|depends on|must move|goes back|is gone|has separate) |, which anti-affinity)/g,
  /(?<=(?:used|taken|preempted|published|served) by |\bservice (?:explain |scale |rm |ps )?|task of |also (?:needs?|mounts?) |together with |the data of |the backups of )[\w.-]+(?:, [\w.-]+)*/g,
];
/** Matches where a stored text names another service or volume. The text can outlive that service or volume. */
const OTHER_OBJECT =
  /(?<=(?:preempted|taken) by |no longer has the backups of )[\w-]+_[\w-]+|[\w-]+_[\w-]+(?=, which anti-affinity)/g;

/** What a confined token may read. The first two functions replace a name with "(hidden)". */
export type PhraseReader = {
  readonly hideOthers: (list: string) => string;
  readonly hideUnknown: (name: string) => string;
  readonly isOwnStack: (name: string) => boolean;
  readonly mayHaveBackupsOf: (volume: string) => boolean;
};

export function legacyNameLists(text: string): readonly string[] {
  return NAME_LISTS.flatMap((pattern) => text.match(pattern) ?? []);
}

/** Takes out what stored texts say about other stacks: their names, priorities, constraints and backups. */
export function hideInLegacyPhrases(text: string, reader: PhraseReader): string {
  const { hideOthers, hideUnknown, isOwnStack, mayHaveBackupsOf } = reader;
  const hideUser = (name: string): string => (isOwnStack(name) ? name : hideUnknown(name));
  const withoutUsers = text.replace(/(?<=because it is used by ).*/, (list) =>
    list.split(", ").map(hideUser).join(", "),
  );
  // A confined token may not use `--from`, and a restore from the volume's own repository works without it.
  return NAME_LISTS.reduce((result, pattern) => result.replaceAll(pattern, hideOthers), withoutUsers)
    .replace(/(?<=If the volume lacks that data: `?davit volume restore \S+) --from [^\s`]+(?=`?\. )/, "")
    .replace(
      /If the volume lacks that data: `?davit volume restore ([^\s`]+)`?\. .*? --force`?/,
      (advice, volume: string) =>
        mayHaveBackupsOf(volume)
          ? advice
          : `They may be another stack's. Give the volume another name, or ask an admin for the grant volume=${volume}`,
    )
    .replaceAll(OTHER_OBJECT, hideUnknown)
    .replaceAll(/(?<=preempted by \(hidden\))\S* of priority -?\d+/g, "")
    .replace(/\(hidden\) cannot run there:.*/s, "a service of another stack needs the volume, and cannot run there");
}
