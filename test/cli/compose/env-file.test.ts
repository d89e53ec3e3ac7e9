import t from 'tap';
import { parseEnvFile } from '../../../src/cli/compose/env-file.ts';
import { interpolate } from '../../../src/cli/compose/interpolate.ts';
import { exactly } from '../../support/exactly.ts';

/** Parsed values with variables substituted from `outer`; `undefined` for bare names. */
function valuesOf(text: string, outer: Readonly<Record<string, string>> = {}) {
  const warnings: string[] = [];
  const entries = parseEnvFile(text, 'app.env', (message) => warnings.push(message)).map(
    ({ name, template }) => [
      name,
      template && interpolate(template, (other) => outer[other], 'app.env'),
    ],
  );
  return { values: Object.fromEntries(entries), warnings };
}

t.test('reads values by the Compose specification', async (t) => {
  const cases: readonly (readonly [string, Readonly<Record<string, string | undefined>>])[] = [
    ['A=b', { A: 'b' }],
    ['A=', { A: '' }],
    [' A = b ', { A: 'b' }],
    ['A: b=c', { A: 'b=c' }],
    ['A=b:c=', { A: 'b:c=' }],
    ['export A=b', { A: 'b' }],
    ['export\tA=b\nexported=1', { A: 'b', exported: '1' }],
    ['A=pass#word', { A: 'pass#word' }],
    ['A=pass #word', { A: 'pass' }],
    ['A= # none', { A: '' }],
    ['A="b # c" # d', { A: 'b # c' }],
    ["A='$literal'", { A: '$literal' }],
    ["A='it\\'s'", { A: "it's" }],
    ["A='a\\nb'", { A: 'a\\nb' }],
    ['A="say \\"hi\\" now"', { A: 'say "hi" now' }],
    ['A="a\\tb\\\\c\\0123"', { A: 'a\tb\\cS' }],
    ['A="\\x07 \\ b"', { A: '\\x07 \\ b' }],
    ['A=a\\tb', { A: 'a\\tb' }],
    ['A="first\nsecond"\nB=1', { A: 'first\nsecond', B: '1' }],
    ['A=$x-${x}-${y:-d}', { A: 'X-X-d' }],
    ['A="\\$x $$x $x"', { A: '$x $x X' }],
    ['A=$2y$05$abc.def', { A: '$2y$05$abc.def' }],
    ['A=#fff', { A: '#fff' }],
    ['A=u:$apr1$abc$x', { A: 'u:$apr1$abc$x' }],
    ['A=^${x}$', { A: '^X$' }],
    ['A=`x`', { A: '`x`' }],
    ['BARE\nNEXT=1', { BARE: undefined, NEXT: '1' }],
    ['   \nA=1', { A: '1' }],
    ['A=1\r\nB="2"\r\n# c\r\n', { A: '1', B: '2' }],
    ['A=1\nA=2', { A: '2' }],
    ['A.b-c=1', { 'A.b-c': '1' }],
    ['', {}],
  ];
  for (const [text, want] of cases) {
    const { values, warnings } = valuesOf(text, { x: 'X', abc: 'wrong' });
    t.same(values, want, text);
    t.same(warnings, [], text);
  }
});

t.test('names the line of a malformed entry', async (t) => {
  const parse = (text: string) => () => parseEnvFile(text, 'app.env', () => {});
  t.throws(parse('A=1\nlol$wut'), { message: /app\.env:2: 'lol\$wut' is not NAME=VALUE/ });
  t.throws(parse('A=1\n\nB="open\nC=2'), {
    message: /app\.env:3: the value of B has no closing "/,
  });
  t.throws(parse('=1'), { message: /app\.env:1/ });
  t.match(valuesOf('A="x"y\nB=1'), {
    values: { A: 'x', B: '1' },
    warnings: exactly(['app.env:1: text after the closing quote of A is ignored']),
  });
});
