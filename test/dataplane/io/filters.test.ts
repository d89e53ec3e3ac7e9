import { closeSync } from 'node:fs';
import t, { type Test } from 'tap';
import {
  filterProgramId,
  hasForeignFilters,
  removeFilter,
  setFilter,
} from '../../../src/dataplane/io/netlink/filters.ts';
import { Netlink } from '../../../src/dataplane/io/netlink/socket.ts';
import { loadProgram } from '../../../src/dataplane/kernel/index.ts';
import { GATE_FILTER, RECEIVE_FILTER } from '../../../src/dataplane/kernel/io/devices.ts';
import { instruction, OPCODES, skipWithoutBpf } from '../../support/bpf.ts';
import { inside, makeNetns } from '../../support/netns-fixture.ts';

const skip = skipWithoutBpf();
const LO = 1;
const MATCH_ALL = 'protocol all u32 match u32 0 0';

function makeHost(t: Test) {
  const { name, path } = makeNetns(t);
  const netlink = new Netlink(path);
  const code = [instruction(OPCODES.set, { value: -1 }), instruction(OPCODES.exit)];
  const program = loadProgram('pass', 'tc', Buffer.concat(code));
  t.teardown(() => {
    netlink.close();
    closeSync(program);
  });
  const tc = (line: string) => inside(name, 'tc', ...line.split(' '));
  return {
    netlink,
    tc,
    set: (rank: number, hook?: 'egress') => setFilter(netlink, LO, program, rank, hook),
    qdisc: () => /clsact|ingress/.exec(tc('qdisc show dev lo'))?.[0],
    /** The kinds of the ingress filters, in their order. */
    kinds: () =>
      Array.from(tc('filter show dev lo ingress').matchAll(/(\w+) chain 0 ?$/gm), (m) => m[1]),
  };
}

t.test('a qdisc is removed only if Shoal has added it and it is unused', { skip }, async (t) => {
  for (const [name, before, meanwhile, expected] of [
    ['added by Shoal', '', '', undefined],
    ['used at ingress', '', `filter add dev lo ingress ${MATCH_ALL}`, 'clsact'],
    ['used at egress', '', `filter add dev lo egress ${MATCH_ALL}`, 'clsact'],
    ['clsact of the operator', 'qdisc add dev lo clsact', '', 'clsact'],
    ['ingress of the operator', 'qdisc add dev lo ingress', '', 'ingress'],
  ] as const) {
    const { netlink, tc, set, qdisc, kinds } = makeHost(t);
    if (before) tc(before);
    for (const rank of [RECEIVE_FILTER, GATE_FILTER, RECEIVE_FILTER]) await set(rank);
    await removeFilter(netlink, LO, RECEIVE_FILTER);
    t.same(kinds(), ['bpf', 'bpf'], `${name}: the other filter and its anchor stay`);
    if (meanwhile) tc(meanwhile);
    await removeFilter(netlink, LO, GATE_FILTER);
    t.equal(qdisc(), expected, name);
  }
});

t.test('the filters of other programs come first, whenever they are added', { skip }, async (t) => {
  for (const [first, second] of [
    [RECEIVE_FILTER, GATE_FILTER],
    [GATE_FILTER, RECEIVE_FILTER],
  ] as const) {
    const { netlink, tc, set, kinds } = makeHost(t);
    tc('qdisc add dev lo handle ffff: ingress');
    await set(first);
    t.notOk(await hasForeignFilters(netlink, LO));
    tc(`filter add dev lo parent ffff: ${MATCH_ALL}`);
    t.ok(await hasForeignFilters(netlink, LO));
    tc(`filter add dev lo parent ffff: prio 49152 ${MATCH_ALL}`);
    await set(second);
    t.match(kinds().join(' '), /^u32 u32( bpf){2,3}$/);
    for (const rank of [first, second]) await removeFilter(netlink, LO, rank);
    t.same(kinds(), ['u32', 'u32']);
  }
});

t.test('an egress filter never touches the list of the qdisc ingress', { skip }, async (t) => {
  const { netlink, tc, set } = makeHost(t);
  tc('qdisc add dev lo ingress');
  await set(0);
  const id = await filterProgramId(netlink, LO);
  await t.rejects(set(0, 'egress'), /has the qdisc ingress.*replace it with clsact/);
  await removeFilter(netlink, LO, 0, 'egress');
  t.ok(id);
  t.equal(await filterProgramId(netlink, LO), id);
});
