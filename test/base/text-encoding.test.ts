import t from 'tap';
import { decodeText } from '../../src/base/text-encoding.ts';

const utf16 = (text: string, isBig = false) => {
  const bytes = Buffer.from(text, 'utf16le');
  return isBig ? bytes.swap16() : bytes;
};

t.test('decodes the encodings that editors save', async (t) => {
  const text = 'name: Zoë\r\nport: 80\n';
  const cases: readonly (readonly [string, Uint8Array])[] = [
    ['UTF-8', Buffer.from(text)],
    ['UTF-8 with a byte order mark', Buffer.from(`\ufeff${text}`)],
    ['UTF-16 little-endian with a mark', utf16(`\ufeff${text}`)],
    ['UTF-16 big-endian with a mark', utf16(`\ufeff${text}`, true)],
    ['UTF-16 little-endian', utf16(text)],
    ['UTF-16 big-endian', utf16(text, true)],
  ];
  for (const [name, bytes] of cases) t.same(decodeText(bytes), { text }, name);
  t.same(decodeText(new Uint8Array()), { text: '' });
  t.same(decodeText(Buffer.from('a')), { text: 'a' });
});

t.test('refuses an ambiguous encoding with the first affected line', async (t) => {
  const latin1 = Buffer.from('a: 1\nb: caf\xe9\nc: \xfc\n', 'latin1');
  t.same(decodeText(latin1), { error: 'not UTF-8: save it in that encoding', line: 2 });
  t.match(decodeText(Buffer.from([0xff, 0xfe, 0x41])), { error: /malformed UTF-16LE/ });
});
