import t from 'tap';
import { splitWords } from '../../../src/cli/compose/words.ts';
import { CliError } from '../../../src/cli/error.ts';
import { fc } from '../../support/properties.ts';

t.test('splits commands as the docker CLI does', async (t) => {
  const rows = [
    ['', []],
    [' a\tb\n', ['a', 'b']],
    ['sh -c "echo \\$(date) \\"a\\nb\\""', ['sh', '-c', 'echo $(date) "anb"']],
    [`a\\ b 'c\\d'"e"f '' $'x'`, ['a b', 'c\\def', '', '$x']],
    ['a#b "#c" # comment\nd', ['a#b', '#c', 'd']],
  ] as const;
  for (const [text, want] of rows) t.strictSame(splitWords(text, ''), want, text);
  t.throws(() => splitWords('a"b', 'command'), { message: /command: unbalanced quotes/ });
  t.throws(() => splitWords('a\\', 'command'), { message: /backslash at the end/ });
});

t.test('returns quoted words unchanged, and splits or refuses any text', async (t) => {
  const word = fc.string({ unit: fc.constantFrom(...'a \n\\"\'#$') });
  const quoted = (text: string) => `"${text.replaceAll(/["\\]/g, '\\$&')}"`;
  const property = fc.property(fc.array(word), (words) => {
    try {
      splitWords(words.join(''), '');
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
    }
    return JSON.stringify(splitWords(words.map(quoted).join(' '), '')) === JSON.stringify(words);
  });
  await t.resolves(fc.assert(property, { seed: 1 }));
});
