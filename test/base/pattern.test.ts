import t from 'tap';
import { compilePattern } from '../../src/base/pattern.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';

/** Stored constraints were written for JavaScript's engine, which is the reference here. */

const TOKENS = [
  ...'abAk01-_: .*+?()[]^$|/',
  ...String.raw`(?: [^ [] [^] [a-b] [[:alpha:] \s \S \d \D \w \W \b \B \. \] \[ \- \/ \\ \n \r \t \v \f`.split(
    ' ',
  ),
  ...String.raw`\0 \x41 \xe9 \u00e9 \u2028 \ud83d\ude00 \cJ \cj \z \A \Q \pL`.split(' '),
];
const CHARACTERS = [...'abABkK01-_:./[]\\ \n\r\t\v\f\b\0éÉ\u00a0\u2028\ufeff😀'];

function native(source: string, ignoreCase: boolean): RegExp | undefined {
  try {
    return new RegExp(source, ignoreCase ? 'iu' : 'u');
  } catch {
    return undefined;
  }
}

t.test("accepts and matches what JavaScript's engine does", async (t) => {
  const text = (units: readonly string[], maxLength: number) =>
    fc.string({ unit: fc.constantFrom(...units), maxLength });
  const sources = fc.oneof(
    text(TOKENS, 6),
    text(TOKENS, 3).map((inside) => `[${inside}]`),
    text(TOKENS, 3).map((inside) => `^[^${inside}]+$`),
  );
  const subjects = fc.array(text(CHARACTERS, 4), { minLength: 20, maxLength: 20 });
  let matches = 0;
  await fc.assert(
    fc.property(sources, fc.boolean(), subjects, (source, ignoreCase, list) => {
      const [want, got] = [native(source, ignoreCase), compilePattern(source, ignoreCase)];
      if (want === undefined || got === undefined) return want === got;
      // V8 finds `\B` between the halves of a surrogate pair.
      const comparable = list.filter(
        (subject) => !source.includes('\\B') || !subject.includes('😀'),
      );
      matches += comparable.filter((subject) => got.test(subject)).length;
      return comparable.every((subject) => want.test(subject) === got.test(subject));
    }),
    { numRuns: fuzzRuns(5_000), seed: 1 },
  );
  t.ok(matches > 1_000, `${matches} matches`);
});

t.test('has the same spaces as JavaScript', async (t) => {
  const characters = Array.from({ length: 0x10000 }, (_, code) => String.fromCharCode(code));
  for (const source of ['\\s', '[\\S]', '.']) {
    const [want, got] = [native(source, false), compilePattern(source, false)];
    t.same(
      characters.filter((one) => want?.test(one) !== got?.test(one)),
      [],
      source,
    );
  }
});

t.test('refuses what needs backtracking', async (t) => {
  for (const source of ['(a)\\1', `${'(a)'.repeat(12)}\\12`, 'a(?=b)', '(?<!a)b'])
    t.equal(compilePattern(source, false), undefined, source);
});
