/**
 * Older releases send only a sentence where this one sends a code or a field. These functions recover the facts. The
 * phrases are those of the released programs, so they stay as they are when this release changes its wording.
 */

/** A service's problem in the status of an agent without an overview, such as `a task is starting`, may pass by itself. */
export const isOlderPassingProblem = (problem: string): boolean => problem.startsWith('a task ');

/** A node's report names the nodes of a fault only in its text. Returns a test for a host name. */
export function readFaultNodes(text: string): (name: string) => boolean {
  const named = new Set(text.split(/[ ,]+/));
  // A fault between services names no node, however long its text is.
  const isTruncated = text.endsWith('…') && !/ (service|stack|attachment):/.test(text);
  return (name) => isTruncated || named.has(name);
}

/** An overview has only the summary of a problem. Returns its rest if it begins with `NAME: `. */
export const withoutNodeName = (summary: string, name: string): string | undefined =>
  summary.startsWith(`${name}: `) ? summary.slice(name.length + 2) : undefined;

/** An agent of release 0.2 gives a warning without a code in its status, and with one to `shoal doctor`. */
export const quotesOlderWarning = (summary: string, warning: string): boolean =>
  summary.includes(warning);

/** An agent of release 0.5 repeats its notices to `shoal doctor`, with newer numbers, and does not mark them. */
export function repeatsOlderNotice(listed: string, repeated: string): boolean {
  const words = (text: string) => text.replace(/\d+/g, '');
  return words(listed).includes(words(repeated));
}
