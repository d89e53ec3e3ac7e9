/** Readers of JSON from other servers. A value of the wrong type is read as an empty one. */
export type JsonValue = Readonly<Record<string, unknown>>;

export const asObject = (value: unknown): JsonValue =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as JsonValue) : {};

export const asList = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

export const asTexts = (value: unknown): readonly string[] =>
  asList(value).filter((one) => typeof one === 'string');

export const asText = (value: unknown): string => (typeof value === 'string' ? value : '');

export const asNumber = (value: unknown): number =>
  typeof value === 'number' && Number.isFinite(value) ? value : 0;

export function asTextMap(value: unknown): Readonly<Record<string, string>> {
  const texts = Object.entries(asObject(value)).filter(([, one]) => typeof one === 'string');
  return Object.fromEntries(texts) as Readonly<Record<string, string>>;
}
