/**
 * Makes the agent's whole status easier to read: it rounds fractions, writes times as dates, and adds the names of nodes
 * to their ids.
 */
export function annotateStatus(
  value: unknown,
  nodeNames: ReadonlyMap<string, string>,
  key = '',
): unknown {
  if (typeof value === 'string') {
    const name = nodeNames.get(value);
    return name === undefined ? value : `${name} (${value})`;
  }
  if (typeof value === 'number') return annotateNumber(value, key);
  if (Array.isArray(value)) return value.map((item) => annotateStatus(item, nodeNames, key));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [name, annotateStatus(item, nodeNames, name)]),
  );
}

/** A duration in milliseconds never reaches this Unix time, in 2001. */
const TIME_MS_MIN = 1e12;

function annotateNumber(value: number, key: string): number | string {
  const date = key.endsWith('Ms') && value >= TIME_MS_MIN ? new Date(value).toJSON() : null;
  if (date !== null) return date;
  return Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}
