import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { chainScript, isChainInPlace } from '../../../src/dataplane/host/core/chains.ts';
import {
  hasUnmanagedRules,
  isSameConfiguration,
} from '../../../src/dataplane/host/core/firewalld.ts';
import { type HostItem, itemName } from '../../../src/dataplane/host/core/items.ts';
import { portRules } from '../../../src/dataplane/host/core/masquerade.ts';
import { rulePriorities } from '../../../src/dataplane/host/core/rule-order.ts';
import { isContested, Wanted } from '../../../src/dataplane/host/core/wanted.ts';
import { isEgressSubnet, portCountOf } from '../../../src/model/egress-subnet.ts';

const GUARD: HostItem = { kind: 'rule', isV6: false, priority: 993, inputLink: 'eth0' };
const SETTING: HostItem = {
  kind: 'sysctl',
  link: 'eth0',
  isV6: false,
  name: 'forwarding',
  value: '1',
  requires: [itemName(GUARD)],
};

/** Reconciles against a kernel that is a set of names. @returns The outcomes of what was applied. */
function reconcile(wanted: Wanted, kernel: Set<string>, nowMs: number): string[] {
  return wanted.takeDue(nowMs).flatMap((entry) => {
    const step = wanted.compare(entry, kernel.has(entry.name), nowMs);
    if (step === 'withdraw') kernel.delete(entry.name);
    if (step !== 'apply') return [];
    kernel.add(entry.name);
    return wanted.applied(entry, nowMs);
  });
}

t.test('a fight is named once, slows down, fails closed, and ends', async (t) => {
  const [wanted, kernel] = [new Wanted(), new Set<string>()];
  wanted.set('egress', [GUARD, SETTING]);
  t.strictSame(reconcile(wanted, kernel, 0), ['set', 'set']);
  const [guard] = wanted.entries();
  const outcomes: string[] = [];
  let nowMs = 0;
  let openCount = 0;
  for (; nowMs < 600_000; nowMs += 100) {
    if (kernel.delete(itemName(GUARD))) wanted.touch('rules');
    outcomes.push(...reconcile(wanted, kernel, nowMs));
    if (kernel.has(itemName(SETTING)) && !kernel.has(itemName(GUARD))) openCount++;
  }
  t.equal(openCount, 0, 'the setting is never left without its guard');
  t.equal(outcomes.filter((one) => one === 'fight').length, 1);
  // Twelve at once, six with delays from 1 to 32 s, and then one a minute.
  t.equal(guard?.repairs, 12 + 6 + 8);
  t.ok(guard && isContested(guard, nowMs));
  nowMs = wanted.nextDeadlineMs();
  reconcile(wanted, kernel, nowMs);
  t.equal(kernel.size, 2);
  t.equal(wanted.nextDeadlineMs(), Number.POSITIVE_INFINITY);
  t.notOk(guard && isContested(guard, nowMs + 120_000));
});

t.test('a reload every two minutes is no fight', async (t) => {
  const [wanted, kernel] = [new Wanted(), new Set<string>()];
  wanted.set('egress', [GUARD]);
  reconcile(wanted, kernel, 0);
  const outcomes = Array.from({ length: 50 }, (_, i) => {
    kernel.clear();
    wanted.touch('rules');
    return reconcile(wanted, kernel, i * 120_000).join();
  });
  t.strictSame(new Set(outcomes), new Set(['repair']));
});

t.test('a failure is reported once and tried again', async (t) => {
  const wanted = new Wanted();
  wanted.set('egress', [GUARD]);
  const attempts = Array.from({ length: 8 }, (_, i) => {
    const nowMs = i === 0 ? 0 : wanted.nextDeadlineMs();
    const [entry] = wanted.takeDue(nowMs);
    if (entry === undefined || wanted.compare(entry, false, nowMs) !== 'apply') return 'none';
    return `${nowMs / 1000}${wanted.failed(entry, 'EPERM', nowMs) ? ' logged' : ''}`;
  });
  t.strictSame(attempts, ['0 logged', '1', '3', '7', '15', '31', '63', '123']);
  t.strictSame(wanted.set('egress', []), [GUARD]);
  t.equal(wanted.nextDeadlineMs(), Number.POSITIVE_INFINITY);
});

t.test('an event costs only the items of its topic', async (t) => {
  const [wanted, kernel] = [new Wanted(), new Set<string>()];
  for (let i = 0; i < 500; i++) wanted.set(`egress:${i}`, [{ kind: 'link', name: `shoal-o${i}` }]);
  reconcile(wanted, kernel, 0);
  t.notOk(wanted.touch('link eth0'));
  t.ok(wanted.touch('link shoal-o7'));
  t.strictSame(
    wanted.takeDue(1).map(({ name }) => name),
    ['link shoal-o7'],
  );
});

t.test('masquerading never gives a reserved port, and keeps most others', async (t) => {
  const prng = new Prng(1);
  for (const count of [1, 2, 20, 300, 3000]) {
    const reserved = new Set(Array.from({ length: count }, () => 1 + prng.nextBelow(32_767)));
    const rules = portRules([...reserved]);
    const covers = ([first, last]: readonly number[], port: number) =>
      first! <= port && port <= last!;
    t.ok(rules.length <= 32);
    t.notOk(
      [...reserved].some((port) => rules.some(({ to }) => covers(to, port))),
      `${count} ports`,
    );
    t.strictSame(rules.at(-1)?.from, [0, 65_535]);
    t.ok(covers(rules.at(-1)?.to ?? [], 32_768), 'ephemeral ports stay');
  }
  t.strictSame(portRules([]), []);
});

t.test("Shoal's rules precede all others but the operator's first ten", async (t) => {
  const firsts = [[], [5270], [989, 988], [5, 100], [10]].map(
    (one) => rulePriorities(one).proxyReplies,
  );
  t.strictSame(firsts, [990, 990, 984, 96, 6]);
});

t.test('subnets that an operator can choose', async (t) => {
  const good = ['172.31.0.0/16', '10.1.8.0/21', '192.168.7.16/28'];
  t.strictSame(good.filter(isEgressSubnet).map(portCountOf), [1023, 1021, 5]);
  const bad = [
    '',
    '10.1.8.1/21',
    '10.0.0.0/8',
    '10.0.0.0/29',
    '10.0.0.0',
    '10.0/16',
    '010.0.0.0/16',
    '127.0.0.0/16',
    '224.0.0.0/16',
    'fd00::/64',
  ];
  t.strictSame(bad.filter(isEgressSubnet), []);
});

t.test('the jump precedes the stock REJECT, and follows the drops of an operator', async (t) => {
  const rules = ['-i shoal-out -j ACCEPT'];
  const chain = {
    kind: 'chain',
    program: 'iptables',
    table: 'filter',
    parent: 'FORWARD',
    name: 'OWN',
    position: 'last',
    rules,
  } as const;
  const others = [
    '-A OWN -i shoal-out -j ACCEPT',
    ...['-A LOGDROP -j LOG', '-A LOGDROP -j DROP', '-A DOCKER-USER -j DROP'],
    ...['-A PICKY -d 10.0.0.0/8 -j DROP', '-A PICKY -j REJECT'],
  ];
  const JUMP = '-j OWN';
  const STOCK = '-j REJECT --reject-with icmp-host-prohibited';
  const placed = [
    [JUMP],
    [JUMP, STOCK],
    ['-d 10.0.0.0/8 -j DROP', JUMP, '-m limit --limit 3/min -j LOG', STOCK, '-j PICKY'],
    ['-j DROP', JUMP],
    ['-j LOGDROP', JUMP],
    ['-i shoal-out -d 10.0.0.0/8 -j DROP', JUMP, STOCK],
    ['-j DOCKER-USER', JUMP],
    ['-j PICKY', JUMP],
    ['-i shoal-out -j DROP', JUMP],
    ['-i shoal-out -p tcp -j ACCEPT', STOCK, JUMP],
    ['-s 172.31.0.0/21 -p tcp -j ACCEPT', STOCK, JUMP],
    ['! -i eth0 -d 192.0.2.0/24 -j ACCEPT', STOCK, JUMP],
    [
      '-o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT',
      '-i docker0 ! -o docker0 -j ACCEPT',
      '-o docker0 -j DOCKER',
      JUMP,
      STOCK,
    ],
  ];
  for (const wanted of placed) {
    const foreign = wanted.filter((rule) => rule !== JUMP);
    const place = wanted.indexOf(JUMP);
    const command = place === foreign.length ? '-A FORWARD' : `-I FORWARD ${place + 1}`;
    for (let at = 0; at < wanted.length; at++) {
      const listing = [
        ...foreign.toSpliced(at, 0, JUMP).map((one) => `-A FORWARD ${one}`),
        ...others,
      ];
      t.equal(isChainInPlace(chain, listing), at === place, `${wanted}: at ${at}`);
      t.match(chainScript(chain, listing, true), `${command} ${JUMP}\n`);
    }
  }
});

t.test('firewalld is reloaded only if that loses nothing', async (t) => {
  const saved = 'public\n  interfaces: \n  ports: 22/tcp\n';
  t.ok(isSameConfiguration('public (active)\n  interfaces: eth0\n  ports: 22/tcp\n', saved));
  t.notOk(isSameConfiguration(saved.replace('22', '2222'), saved));
  const restored = [
    '-A DOCKER-USER -j RETURN',
    '-A FORWARD -j DOCKER-USER',
    '-A FORWARD -i docker0 -o docker0 -j ACCEPT',
    '-A FORWARD -j SHOAL-FORWARD',
    ':INPUT ACCEPT [0:0]',
  ];
  const lost = [
    '-A DOCKER-USER -i eth0 -j DROP',
    '-A INPUT -j f2b-sshd',
    '-A INPUT -i docker0 -j DROP',
  ];
  t.strictSame([...restored, ...lost].filter(hasUnmanagedRules), lost);
});
