import t from 'tap';
import { decodeText } from '../../src/base/text-encoding.ts';

t.test('decodes UTF-8, without its byte order mark', async (t) => {
  for (const text of ['name: Zoë\r\nport: 80\n', ''])
    for (const mark of ['', '\ufeff']) t.strictSame(decodeText(Buffer.from(mark + text)), { text });
});

t.test(
  'refuses other encodings with the remedy, even if their bytes are valid UTF-8',
  async (t) => {
    const utf16 = (text: string) => Buffer.from(text, 'utf16le');
    for (const bytes of [
      Buffer.from('caf\xe9', 'latin1'),
      utf16('\ufeffA=1'),
      utf16('\ufeffA=1').swap16(),
    ])
      t.strictSame(decodeText(bytes), { error: 'not UTF-8 text: save it as UTF-8' });
    const appended = Buffer.concat([Buffer.from('A=1\n'), utf16('B=2\n')]);
    for (const bytes of [utf16('A=1'), utf16('A=1').swap16(), appended])
      t.match(decodeText(bytes), { error: /NUL bytes, as UTF-16 does\): save it as UTF-8$/ });
  },
);
