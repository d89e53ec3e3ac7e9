import t from 'tap';
import { formatReport } from '../../../src/health/diagnose/cli/doctor.ts';
import { formatTrace } from '../../../src/health/diagnose/cli/trace.ts';
import { CaptureFile } from '../../../src/health/diagnose/core/capture-file.ts';

const NAME = '<b>"x"\x1b[2J\r\n\x9b\u202e\0';
const SHOWN = '<b>"x"\\x1b[2J\\x0d\\x0a\\x9b\\u202e\\x00';
const LIMITS = { packets: 4, bytes: 1e6, snapBytes: 100 };
const EMPTY = { links: [], names: [], packets: [], drops: [], warnings: [] };
const times = (text: string) => text.split(SHOWN).length - 1;

t.test('names stay text', async (t) => {
  const finding = { node: NAME, cause: NAME, text: NAME, remedy: NAME, from: [NAME] };
  t.equal(
    times(formatReport({ nodes: 1, paths: 0, findings: [{ severity: 'note', ...finding }] })),
    5,
  );
  t.equal(times(formatTrace([{ step: 'http', text: NAME, remedy: NAME }], [NAME])), 3);
  const file = new CaptureFile(LIMITS);
  file.addNode(NAME)(
    { ...EMPTY, links: [{ name: NAME, description: NAME }], names: [['fd00::1', NAME]] },
    0,
  );
  t.equal(times(file.finish().toString()), 4);
});

t.test('packets of several nodes are merged by time, up to the limit', async (t) => {
  const file = new CaptureFile(LIMITS);
  const batch = (link: number, ...timesUs: number[]) => ({
    ...EMPTY,
    links: [{ name: 'web.1', description: 'eth0' }],
    packets: timesUs.map((atUs) => ({
      link,
      atUs,
      length: 8,
      isOutgoing: true,
      base64: btoa(`packet ${atUs}`),
    })),
    drops: [[link, 5] as [number, number]],
  });
  const order = (bytes: Buffer) =>
    bytes
      .toString('latin1')
      .match(/(?<=packet )\d/g)
      ?.join('');
  file.addNode('unknown link')(batch(9, 7), 0);
  file.addNode('a')(batch(0, 1, 3), 0);
  t.equal(order(file.take(100)), undefined);
  file.addNode('b')(batch(0, 2, 4, 5), 200);
  t.equal(order(file.take(500)), '123');
  t.equal(order(file.finish()), '4');
  t.strictSame([file.isFull, file.drops], [true, 10]);
});
