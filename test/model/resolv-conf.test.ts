import t from 'tap';
import { overlayResolvConf, searchLines } from '../../src/model/resolv-conf.ts';

t.test('reads the search domains as the C library does', async (t) => {
  for (const [file, lines] of [
    ['', []],
    ['nameserver 192.0.2.1\noptions rotate\n', []],
    ['search a.test b.test\n', ['search a.test b.test']],
    ['search\ta.test  b.test \r\n', ['search a.test b.test']],
    ['search a.test\nsearch b.test', ['search b.test']],
    ['search a.test\ndomain b.test c.test\n', ['search b.test']],
    ['domain b.test\nsearch a.test\nsearch \n', ['search a.test']],
    ['search a.test # the office\n#search b.test\nsearching c.test\n', ['search a.test']],
    ['search .\n', []],
  ] as const)
    t.strictSame(searchLines(file), lines, JSON.stringify(file));
});

t.test('keeps only the search domains of the file that it replaces', async (t) => {
  t.equal(
    overlayResolvConf('nameserver 192.0.2.1\nsearch a.test\noptions ndots:5\n'),
    'nameserver 127.0.0.11\nsearch a.test\noptions ndots:0\n',
  );
  t.equal(overlayResolvConf(''), 'nameserver 127.0.0.11\noptions ndots:0\n');
});
