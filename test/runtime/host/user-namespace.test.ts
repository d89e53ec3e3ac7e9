import t from 'tap';
import { parseUserNamespace } from '../../../src/runtime/host/core/user-namespace.ts';
import { resolveUser } from '../../../src/runtime/host/core/users.ts';

const PASSWD = 'root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n';
/** As on Alpine, root has supplementary groups. */
const GROUP = 'root:x:0:root\nwheel:x:10:root\n';
const OWN_ID = '         0       1000          1\n';

const parse = (map: string, setgroups = 'allow\n') => parseUserNamespace(map, map, setgroups);

t.test('a real host is not restricted', async (t) => {
  t.equal(parse('         0          0 4294967295\n'), undefined);
  t.equal(parse('', ''), undefined, 'also without CONFIG_USER_NS');
});

t.test('a task gets the requested ids, or is rejected', async (t) => {
  const single = parse(OWN_ID, 'deny\n');
  const many = parse(`${OWN_ID}         1     100000      65536\n`);
  for (const [namespace, user, groups, expected] of [
    [single, '', [], /^0:0:$/],
    [single, 'root', ['0'], /^0:0:$/],
    [single, 'nobody', [], /^user 65534 is not mapped/],
    [single, '0:1', [], /^group 1 is not mapped/],
    [single, '', ['wheel'], /^group 10 is not mapped/],
    [many, '', [], /^0:0:0,10$/],
    [many, '65536', ['wheel'], /^65536:0:10$/],
    [many, '65537', [], /^user 65537 is not mapped/],
  ] as const) {
    const found = resolveUser(user, groups, PASSWD, GROUP, namespace);
    t.match(
      typeof found === 'string' ? found : `${found.uid}:${found.gid}:${found.groups}`,
      expected,
    );
  }
});
