import t from 'tap';
import { parseMounts } from '../../src/base/mountinfo.ts';

t.test('optional fields, escapes and an empty source do not shift the columns', async (t) => {
  for (const middle of ['- tmpfs none', 'shared:1 master:2 - tmpfs -', '- tmpfs '])
    t.strictSame(
      parseMounts(`7 1 0:9 /a\\134b /my\\040disk ro,nosuid ${middle} rw,size=4k\n8 1 0:`),
      [
        {
          id: '7',
          device: '0:9',
          root: '/a\\b',
          target: '/my disk',
          isWritable: false,
          type: 'tmpfs',
          superOptions: ['rw', 'size=4k'],
        },
      ],
    );
});
