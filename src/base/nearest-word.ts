/** A longer text is no misspelt word. The limit bounds the time of a comparison. */
const WORD_CHARS_MAX = 64;

const normalize = (word: string) => word.toLowerCase().replaceAll(/[^a-z0-9]/g, '');

/** The known word that `word` probably means, apart from case, separators and a few wrong letters. */
export function nearestWord(word: string, known: readonly string[]): string | undefined {
  if (word.length > WORD_CHARS_MAX) return undefined;
  const wanted = normalize(word);
  const [nearest] = known
    .map((candidate) => ({ candidate, edits: editDistance(wanted, normalize(candidate)) }))
    .sort(
      (a, b) => a.edits - b.edits || +isSlipOf(word, b.candidate) - +isSlipOf(word, a.candidate),
    );
  return nearest && nearest.edits <= Math.ceil(wanted.length / 3) ? nearest.candidate : undefined;
}

/** Returns whether `word` is `known` apart from case and separators, and one wrong letter or the order of its letters. */
export function isSlipOf(word: string, known: string): boolean {
  if (word.length > WORD_CHARS_MAX) return false;
  const [a, b] = [normalize(word), normalize(known)];
  const sorted = (text: string) => [...text].sort().join('');
  return editDistance(a, b) <= 1 || sorted(a) === sorted(b);
}

/** Levenshtein distance. */
function editDistance(a: string, b: string): number {
  let above = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 0; i < a.length; i++) {
    const row = [i + 1];
    for (let j = 0; j < b.length; j++) {
      const replaced = (above[j] ?? 0) + (a[i] === b[j] ? 0 : 1);
      row.push(Math.min(replaced, (above[j + 1] ?? 0) + 1, (row[j] ?? 0) + 1));
    }
    above = row;
  }
  return above[b.length] ?? 0;
}
