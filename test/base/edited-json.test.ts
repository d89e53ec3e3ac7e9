import t from 'tap';
import { parseEditedJson } from '../../src/base/edited-json.ts';

t.test('reads JSON as editors leave it, and locates errors', async (t) => {
  const text = '\ufeff// "first\r{"a": ["ssh://b#c,]", /* d, */\r\n], # e\n}';
  for (const encoding of ['utf8', 'utf16le'] as const)
    t.strictSame(parseEditedJson(Buffer.from(text, encoding)), { value: { a: ['ssh://b#c,]'] } });
  t.strictSame(parseEditedJson(Buffer.from('\n')), { value: undefined });
  t.match(parseEditedJson(Buffer.from('/*\n*/[{}\n{}]')), { error: /Expected ','/, line: 3 });
  t.match(parseEditedJson(Buffer.alloc(8)), { error: /JSON/ }, 'a zeroed file is not empty');
});
