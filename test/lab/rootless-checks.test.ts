import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { planIdMap } from '../../src/lab/rootless/core/id-maps.ts';
import { explainProbeFailure } from '../../src/lab/rootless/probe.ts';

const plan = (file: string) => planIdMap(file, ['ann', '1000'], 1000);

t.test('subordinate ids', async (t) => {
  for (const [file, range] of [
    ['bob:100000:65536\nann:165536:65536\n', [165_536, 65_536]],
    ['# ids\r\n1000:200000:1000\r\n', [200_000, 1000]],
    ['ann:5000:1\nann:100000:1000000', [100_000, 65_536]],
    ['ann:1000:1', undefined],
    ['anna:100000:65536\nann\nann:7\nann::\nann:x:9\nann:100000:0', undefined],
    ['', undefined],
  ] as const)
    t.strictSame(plan(file), range && [0, 1000, 1, 1, ...range], JSON.stringify(file));
});

t.test('a malformed file yields a valid map or none', async (t) => {
  const random = new Prng(1);
  const words = ['ann', 'ann', '1000', '70000', '9', '', '-1', '1e9', '0', '\n', '9'.repeat(30)];
  const maps = Array.from({ length: 3000 }, (_, i) =>
    plan(Array.from({ length: i % 5 }, () => words[random.nextBelow(words.length)]).join(':')),
  ).filter((map) => map !== undefined);
  t.ok(maps.length > 0);
  t.ok(maps.every((map) => map.slice(1).every((id) => Number.isSafeInteger(id) && id > 0)));
});

t.test('a failed probe names the prerequisite', async (t) => {
  const apparmor = 'sys/kernel/apparmor_restrict_unprivileged_userns';
  for (const [step, changes, expected] of [
    ['', { 'sys/user/max_user_namespaces': '0\n' }, /user.max_user_namespaces=15000/],
    ['', { 'sys/user/max_net_namespaces': '0\n' }, /user.max_net_namespaces=15000/],
    ['', { 'sys/kernel/unprivileged_userns_clone': '0\n' }, /userns_clone=1/],
    ['', { [apparmor]: '1\n' }, /AppArmor.*userns=0/],
    ['', { 'self/status': 'Name:\tnode\nSeccomp:\t2\n' }, /seccomp=unconfined/],
    ['', { 'self/uid_map': '' }, /CONFIG_USER_NS/],
    ['', { [apparmor]: '0\n' }, /the system denies/],
    ['proc', {}, /\/proc are masked/],
    ['bridge', { [apparmor]: '1\n' }, /modprobe bridge/],
  ] as const) {
    const files: Record<string, string> = { 'self/uid_map': '0 0 4294967295\n', ...changes };
    const read = (path: string) => files[path.slice('/proc/'.length)] ?? '';
    t.match(explainProbeFailure(step, read).join(), expected);
  }
});
