/** The collator is made at its first use, because it loads locale data. */
let collator: Intl.Collator | undefined;

/** Orders names like people do: `web2` before `web10`. */
export function compareNames(a: string, b: string): number {
  collator ??= new Intl.Collator('en', { numeric: true });
  return collator.compare(a, b);
}
