import t from 'tap';
import { ErrorLog } from '../../../src/features/backup/core/error-log.ts';
import { explainResticError } from '../../../src/features/backup/core/restic-script.ts';
import { RestoreErrors } from '../../../src/features/backup/core/restore-errors.ts';

const json = (item: string, message: string) => JSON.stringify({ item, error: { message } });
const total = (count: number) => `Fatal: There were ${count} errors`;
const XATTR = json('/v/f', 'xattr.LSet /t/v/f security.NTACL: operation not permitted');
const MKNOD = 'ignoring error for /v/null: operation not permitted';

function parse(...lines: string[]) {
  const errors = new RestoreErrors('/t');
  for (const line of lines) errors.addLine(line);
  return errors;
}

t.test('a metadata error is a warning with the file and the cause', async (t) => {
  for (const [line, warning] of [
    [XATTR, 'the attribute security.NTACL of /v/f, and any after it (operation not permitted)'],
    [
      json('/a\nb', 'lchown /t/a\nb: invalid argument'),
      'the metadata of /a\nb (lchown: invalid argument)',
    ],
    [json('/f', 'chmod /t/f: denied'), 'the metadata of /f (chmod: denied)'],
    [json('/f', 'mknod /t/f: denied'), 'the metadata of /f (mknod: denied)'],
    [
      json('/f', 'xattr.LRemove /t/f user.a: denied'),
      'the metadata of /f (xattr.LRemove user.a: denied)',
    ],
    [MKNOD, 'the metadata of /v/null (operation not permitted)'],
    ['ignoring error for /f: Lchown: lchown /t/f: no', 'the metadata of /f (Lchown: lchown: no)'],
  ] as const)
    for (const end of [total(1), JSON.stringify({ message: `${total(1)}\n` })]) {
      const errors = parse('Load(<data/1>) returned error, retrying after 1s: EOF', line, end, '');
      t.strictSame([errors.isOnlyMetadata, errors.failure], [true, undefined], line);
      t.strictSame(errors.listWarnings(), [warning]);
    }
});

t.test("the host's own SELinux label is no warning", async (t) => {
  const errors = parse(
    json('/f', 'xattr.LRemove /t/f security.selinux: permission denied'),
    total(1),
  );
  t.strictSame([errors.isOnlyMetadata, errors.listWarnings()], [true, []]);
});

t.test('any other error is a failure, and the first one is named', async (t) => {
  for (const [line, failure] of [
    [json('/f', 'write /t/f: no space left'), '/f: write: no space left'],
    [json('/xattr.LSet x', 'ciphertext is invalid'), '/xattr.LSet x: ciphertext is invalid'],
    [
      'ignoring error for /f: open /t/f: operation not permitted',
      '/f: open: operation not permitted',
    ],
  ] as const) {
    const errors = parse(XATTR, line, json('/later', 'EOF'), total(1));
    t.strictSame([errors.isOnlyMetadata, errors.failure], [false, failure]);
  }
});

t.test('errors are harmless only if all are accounted for', async (t) => {
  t.notOk(parse().isOnlyMetadata);
  t.notOk(parse(XATTR).isOnlyMetadata, 'restic did not reach its end');
  t.notOk(parse(XATTR, total(2)).isOnlyMetadata);
  t.notOk(parse(MKNOD, 'rest of a name: EOF', total(1)).isOnlyMetadata);
  t.ok(parse(XATTR, 'Warning: unrelated', total(1)).isOnlyMetadata, 'JSON is unambiguous');
});

t.test('warnings beyond twenty are counted', async (t) => {
  const warn = (count: number) => parse(...Array(count).fill(XATTR)).listWarnings();
  t.equal(warn(20).length, 20);
  t.strictSame(warn(25).slice(20), ['the metadata of 5 more files']);
});

t.test('a final error in JSON is quoted as text', async (t) => {
  const errors = `hint\n${JSON.stringify({ code: 1, message: 'Fatal: no snapshot\n' })}\n`;
  t.equal(explainResticError('restore', 1, errors), 'restic restore failed: Fatal: no snapshot');
});

t.test('the log reassembles lines, and bounds what it keeps', async (t) => {
  const lines: string[] = [];
  const log = new ErrorLog((line) => lines.push(line));
  for (const byte of Buffer.from('é\n\nlast')) log.write(Buffer.of(byte));
  t.strictSame(lines, ['é', '']);
  t.equal(log.end(), 'é\n\nlast\n');
  for (const text of ['x'.repeat(70_000), 'y\nend\n']) log.write(Buffer.from(text));
  t.equal(log.end(), `${'x'.repeat(8_187)}\nend\n`);
  t.strictSame(lines.slice(3), ['x'.repeat(65_536), 'end']);
});
