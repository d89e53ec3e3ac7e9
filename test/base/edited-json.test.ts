import t from 'tap';
import { parseEditedJson } from '../../src/base/edited-json.ts';

const parse = (text: string) => parseEditedJson(Buffer.from(text));

t.test('reads JSON as editors leave it', async (t) => {
  const text = '\ufeff// "first\r{"a": ["ssh://b//c,]", /* d, */\r\n], // e\n}';
  t.strictSame(parse(text), { value: { a: ['ssh://b//c,]'] } });
  for (const empty of ['', '\n', '// none\n']) t.strictSame(parse(empty), { value: undefined });
  const apart = '{"a": {"a": ["a", "a"]}, "A": [{"b": 1}, {"b": 2}] /* "a": 1 */}';
  t.hasOwnProp(parse(apart), 'value', 'a key may recur in other objects');
  const inherited = '{"__proto__": {"a": 1}}';
  t.strictSame(parse(inherited), { value: JSON.parse(inherited) });
});

t.test('an error has its cause and line', async (t) => {
  for (const [text, error, line] of [
    ['/*\n*/[{}\n{}]', /expected ','/, 3],
    ["{\r\n'a': 1}", /double quotes/, 2],
    ['{\r\r# note\r}', /begin comments with \/\//, 3],
    ['{"a": "C:\\dir"}', /write a backslash/, 1],
    ['{"a": 1\n', /expected '}'/, 2],
    ['{}\n{}', /after the end/, 2],
    ['{"a": 1,\n"b": 2,\n"a": 1}', /duplicate key "a"/, 3],
    ['[{"a": {"b": 1,\n"\\u0062": 2}}]', /duplicate key "b"/, 2],
  ] as const)
    t.match(parse(text), { error, line }, text);
  t.match(parse('['.repeat(100_000)), { error: /nested too deeply/ });
  t.hasOwnProp(parseEditedJson(Buffer.alloc(8)), 'error', 'a zeroed file is not empty');
});
