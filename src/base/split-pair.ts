/** Splits `KEY=VALUE`. A text without `=` is a key, whose value is `absent`. */
export function splitPair<Absent>(text: string, absent: Absent): [string, string | Absent] {
  const at = text.indexOf('=');
  return at < 0 ? [text, absent] : [text.slice(0, at), text.slice(at + 1)];
}
