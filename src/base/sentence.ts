/** A template such as `node {node} is down` both writes a sentence and reads its fields back. */

export type FieldsOf<Template extends string> =
  Template extends `${string}{${infer Name}}${infer Rest}` ? Name | FieldsOf<Rest> : never;

/** A template without fields takes no argument. */
export type FieldArguments<Template extends string> = [FieldsOf<Template>] extends [never]
  ? []
  : [fields: Readonly<Record<FieldsOf<Template>, string | number>>];

const FIELD = /\{(\w*)\}/g;

export function writeSentence(
  template: string,
  fields: Readonly<Record<string, string | number | undefined>> = {},
): string {
  return template.replace(FIELD, (_, name: string) => String(fields[name] ?? ''));
}

/** Returns the fields if the whole text has the template's form. Each field but the last is as short as possible. */
export function readSentence<Template extends string>(
  template: Template,
  text: string,
): Record<FieldsOf<Template>, string> | undefined {
  const [opening = '', ...parts] = template.split(FIELD);
  if (!text.startsWith(opening)) return undefined;
  const fields: Record<string, string> = {};
  let at = opening.length;
  for (let i = 0; i < parts.length; i += 2) {
    const words = parts[i + 1] as string;
    const end = i + 2 === parts.length ? text.length - words.length : text.indexOf(words, at);
    if (end < at || !text.startsWith(words, end)) return undefined;
    fields[parts[i] as string] = text.slice(at, end);
    at = end + words.length;
  }
  return at === text.length ? fields : undefined;
}

export const containsSentence = (template: string, text: string): boolean =>
  readSentence(`{}${template}{}`, text) !== undefined;
