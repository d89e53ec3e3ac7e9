/** Reads facts from texts that Shoal wrote, where only the text is at hand: a report's summary, a log line or a file. */

/** A node's report names the nodes of a fault only in its text. Returns a test for a host name. */
export function readFaultNodes(text: string): (name: string) => boolean {
  const named = new Set(text.split(/[ ,]+/));
  // A fault between services names no node, however long its text is.
  const isTruncated =
    text.endsWith('…') && !/ (service|stack|attachment|task|address|port):/.test(text);
  return (name) => isTruncated || named.has(name);
}

/** An overview has only the summary of a problem. Returns its rest if it begins with `NAME: `. */
export const withoutNodeName = (summary: string, name: string): string | undefined =>
  summary.startsWith(`${name}: `) ? summary.slice(name.length + 2) : undefined;

/** `shoal install` puts this comment in the files that it may replace. Returns its offset, or -1. */
export const findInstallMark = (file: string): number =>
  file.indexOf("# Written by 'shoal install'");

/** Logs and `warnings` are plain text. Returns the offset at which a warning begins to quote the value of a label. */
export function findQuotedLabelValue(text: string): number | undefined {
  const label = /\blabel shoal\.[\w.-]{1,64}(?:=| names )/.exec(text);
  return label === null ? undefined : label.index + label[0].length;
}

/** Returns `task NAME` if one of a status's `warnings` is about a task. */
export const readWarnedTask = (warning: string): string | undefined =>
  /^task \S+/.exec(warning)?.[0];
