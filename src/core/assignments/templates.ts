// Expands the placeholders of Docker Swarm's service templates, such as {{.Node.Hostname}} and {{.Task.Slot}}. Swarm
// files use them to give each task its own name or number. All other text in braces is left for the application. Pure.

export type TemplateValues = {
  readonly serviceId: string;
  readonly serviceName: string;
  readonly nodeId: string;
  readonly nodeName: string;
  readonly os: string;
  readonly arch: string;
  readonly taskId: string;
  readonly taskName: string;
  readonly slot: number;
};

const PLACEHOLDER_VALUES: ReadonlyMap<string, (values: TemplateValues) => string> = new Map(
  Object.entries<(values: TemplateValues) => string>({
    "Service.ID": ({ serviceId }) => serviceId,
    "Service.Name": ({ serviceName }) => serviceName,
    "Node.ID": ({ nodeId }) => nodeId,
    "Node.Hostname": ({ nodeName }) => nodeName,
    "Node.Platform.OS": ({ os }) => os,
    "Node.Platform.Architecture": ({ arch }) => arch,
    "Task.ID": ({ taskId }) => taskId,
    "Task.Name": ({ taskName }) => taskName,
    "Task.Slot": ({ slot }) => String(slot),
  }),
);
const PLACEHOLDER = /\{\{\s*\.([A-Za-z.]+)\s*\}\}/g;

/** Replaces all known placeholders. */
export function fillTemplate(text: string, values: TemplateValues): string {
  return text.replace(
    PLACEHOLDER,
    (placeholder, name: string) => PLACEHOLDER_VALUES.get(name)?.(values) ?? placeholder,
  );
}

/** Returns the parts of the text that Swarm would fill in, and davit does not. */
export function unknownPlaceholders(text: string): readonly string[] {
  const withoutKnown = text.replace(PLACEHOLDER, (all, name: string) => (PLACEHOLDER_VALUES.has(name) ? "" : all));
  return withoutKnown.match(/\{\{[^{}]*\}\}/g) ?? [];
}
