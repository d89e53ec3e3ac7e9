import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { prependResolver } from '../../src/runtime/io/resolv-conf.ts';
import { makeTempDir } from '../support/cleanup/index.ts';

t.test('the resolver is added once, and in place', async (t) => {
  const dir = makeTempDir('shoal-resolv-');
  t.teardown(() => rmSync(dir, { recursive: true }));
  const path = join(dir, 'resolv.conf');
  const text = 'nameserver 192.0.2.1\nsearch corp\n';
  writeFileSync(path, text);
  const { ino } = statSync(path);
  await prependResolver(path);
  await prependResolver(path);
  t.equal(readFileSync(path, 'utf8'), `nameserver 127.0.0.11\n${text}`);
  t.equal(statSync(path).ino, ino);
  writeFileSync(path, '#'.repeat(100_000));
  await prependResolver(path);
  t.equal(statSync(path).size, 100_000, 'a file that the task has inflated is not read');
});
