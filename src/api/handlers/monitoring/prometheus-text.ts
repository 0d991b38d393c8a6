// Formats the lines of the Prometheus text format. Pure.

export type MetricType = "counter" | "gauge";
export type MetricLabels = Readonly<Record<string, string>>;
/** A sample without a value is left out. */
export type Sample = readonly [labels: MetricLabels, value: number | undefined];

export function headerLines(name: string, type: MetricType, help: string): readonly string[] {
  return [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`];
}

export function sampleLine(name: string, labels: MetricLabels, value: number): string {
  const escape = (text: string): string => text.replace(/[\\"]/g, "\\$&").replaceAll("\n", "\\n");
  const pairs = Object.entries(labels).map(([key, text]) => `${key}="${escape(text)}"`);
  return pairs.length === 0 ? `${name} ${value}` : `${name}{${pairs.join(",")}} ${value}`;
}

/** Formats a whole metric family. By Prometheus's convention, it is a counter if its name ends in `_total`. */
export function metricFamilyLines(name: string, help: string, samples: readonly Sample[]): readonly string[] {
  return [
    ...headerLines(name, name.endsWith("_total") ? "counter" : "gauge", help),
    ...samples.flatMap(([labels, value]) => (value === undefined ? [] : [sampleLine(name, labels, value)])),
  ];
}
