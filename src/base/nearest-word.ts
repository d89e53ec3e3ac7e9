import { distance } from 'fastest-levenshtein';

/** A longer text is no misspelt word. The limit bounds the time of a comparison. */
const WORD_CHARS_MAX = 64;

const normalize = (word: string) => word.toLowerCase().replaceAll(/[^a-z0-9]/g, '');

/** The known word that `word` probably means, apart from case, separators and a few wrong letters. */
export function nearestWord(word: string, known: readonly string[]): string | undefined {
  if (word.length > WORD_CHARS_MAX) return undefined;
  const wanted = normalize(word);
  const [nearest] = known
    .map((candidate) => ({ candidate, edits: distance(wanted, normalize(candidate)) }))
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
  return distance(a, b) <= 1 || sorted(a) === sorted(b);
}
