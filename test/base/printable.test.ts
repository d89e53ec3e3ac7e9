import t from 'tap';
import { printableJson } from '../../src/base/printable.ts';

t.test('JSON keeps its value, and has no character that a terminal acts on', async (t) => {
  const all = Array.from({ length: 0x1_0000 }, (_, i) => String.fromCharCode(i)).join('');
  const value = { [all]: [all, '\\\u009b', '🐟'] };
  const text = printableJson(value);
  t.ok(JSON.stringify(JSON.parse(text)) === JSON.stringify(value));
  t.notOk(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/u.test(text.replaceAll('\n', '')));
  t.equal(printableJson(['\u009b2J\u202e\x7fé\n']), '[\n  "\\u009b2J\\u202e\\u007fé\\n"\n]');
});
