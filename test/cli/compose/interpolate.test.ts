import t from 'tap';
import { interpolate } from '../../../src/cli/compose/interpolate.ts';
import { assertAllSet } from '../../../src/cli/compose/unset.ts';
import { CliError } from '../../../src/cli/error.ts';
import { fc } from '../../support/properties.ts';

const SET: Readonly<Record<string, string>> = { A: 'a', EMPTY: '', N: 'A' };

function interpolated(text: string): string {
  const value = interpolate(text, (name) => SET[name], 'services.web.image');
  assertAllSet(value, 'services.web.image');
  return value;
}

t.test('interpolates by the Compose specification', async (t) => {
  const rows = [
    ['plain', 'plain'],
    ['$A', 'a'],
    ['${A}', 'a'],
    ['x$A-y', 'xa-y'],
    ['$$A', '$A'],
    ['^/(a|b)($|/) $(date) $1 $ $A$', '^/(a|b)($|/) $(date) $1 $ a$'],
    ['$${A}', '${A}'],
    ['${NOPE:-}', ''],
    ['${NOPE-d}', 'd'],
    ['${EMPTY-d}', ''],
    ['${EMPTY:-d}', 'd'],
    ['${A:-d}', 'a'],
    ['${NOPE:-${A}x}', 'ax'],
    ['${NOPE:-${ALSO:-deep}}', 'deep'],
    ['${A:+other}', 'other'],
    ['${EMPTY:+other}', ''],
    ['${EMPTY+other}', 'other'],
    ['${NOPE+other}', ''],
    ['u:${NOPE:-$2y$05$abc}/$A', 'u:$2y$05$abc/a'],
    ['${NOPE:-$apr1$A$A}', '$apr1$A$A'],
    ['${NOPE:-$$2y$$05}', '$2y$05'],
    ['${A:-$2y$05$abc}', 'a'],
    ['${A:-${NOPE:?unused}}', 'a'],
    ['${A:?must}', 'a'],
    ['{"k": "v"}', '{"k": "v"}'],
  ] as const;
  for (const [text, want] of rows) t.equal(interpolated(text), want, text);
});

t.test('reports malformed and missing variables with their path', async (t) => {
  const rows = [
    ['${A', /services\.web\.image: missing '}' after '\$\{A'/],
    ['${}', /missing variable name/],
    ['${NOPE:?set it}', /required variable NOPE is missing a value: set it/],
    ['${EMPTY:?}', /required variable EMPTY is missing a value/],
  ] as const;
  for (const [text, want] of rows) t.throws(() => interpolated(text), { message: want }, text);
});

t.test('names the unset variables that are used', async (t) => {
  t.throws(() => interpolated('$NOPE ${ALSO:-x} ${A:-$UNREAD} ${EMPTY:-${INNER}} $EMPTY $NOPE'), {
    message: /: variable NOPE is not set, nor is INNER: /,
  });
});

t.test('handles any text; $$ escapes a dollar sign', async () => {
  await fc.assert(
    fc.property(fc.string(), (text) => {
      if (interpolated(text.replaceAll('$', '$$$$')) !== text) return false;
      try {
        interpolated(text);
        return true;
      } catch (error) {
        return error instanceof CliError;
      }
    }),
  );
});
