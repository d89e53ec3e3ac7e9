import t from 'tap';
import type { CandidateInputs } from '../../../src/data-process/floating/core/candidate.ts';
import { AddressElection } from '../../../src/data-process/floating/core/election.ts';
import { findSite } from '../../../src/data-process/floating/core/sites.ts';
import { TaskProbes } from '../../../src/data-process/floating/core/task-probes.ts';
import {
  decodeFloatingMessage,
  encodeFloatingMessage,
} from '../../../src/data-process/floating/wire/messages.ts';
import { derivePublishedPorts } from '../../../src/dataplane/services/index.ts';
import {
  decodeAnswer,
  encodeAnnouncement,
  encodeProbe,
} from '../../../src/dataplane/wire/neighbor-frames.ts';
import { FLOATING_ADDRESSES } from '../../../src/model/floating-addresses.ts';
import { labelRefusal } from '../../../src/model/label-problems.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

const RUNS = { seed: 53, numRuns: fuzzRuns(500) };

t.test('the label takes ordinary spellings, and explains mistakes', async (t) => {
  t.strictSame(FLOATING_ADDRESSES.parse('192.0.2.10 ,\r\n2001:DB8:0::10 ::ffff:192.0.2.10,'), [
    '192.0.2.10',
    '2001:db8::10',
  ]);
  const mistakes = {
    '192.0.2.10/24': /write 192.0.2.10 without a prefix length/,
    '127.0.0.1': /is a loopback address/,
    '0.0.0.0': /not a unicast/,
    '255.255.255.255': /not a unicast/,
    'ff02::1': /not a unicast/,
    'fe80::1': /link-local/,
    '::': /unspecified/,
    '2001:db8::1%eth0': /must be 1 to 16 IP addresses/,
    '192.0.2.256': /must be 1 to 16 IP addresses/,
    '192.0.2.10:80': /must be 1 to 16 IP addresses/,
    '': /must be 1 to 16 IP addresses/,
  };
  for (const [text, message] of Object.entries(mistakes))
    t.match(labelRefusal('service', { 'shoal.address': text }), message, text);
  const pieces = fc.constantFrom('1', '192.0.2.', '::', 'ffff:', ',', ' ', '/', '%', '.', '0x');
  await fc.assert(
    fc.property(fc.array(pieces), (parts) => {
      const parsed = FLOATING_ADDRESSES.parse(parts.join(''));
      FLOATING_ADDRESSES.explain?.(parts.join(''));
      return (
        parsed === undefined || FLOATING_ADDRESSES.parse(parsed.join())?.join() === parsed.join()
      );
    }),
    RUNS,
  );
});

t.test('frames are read as they were written, and damaged ones never throw', async (t) => {
  const entries = [
    { kind: 'hold', priority: 5, address: '192.0.2.10' },
    { kind: 'linger', priority: 1, address: '2001:db8::10' },
  ] as const;
  const message = encodeFloatingMessage({ node: 'n1', entries });
  t.strictSame(decodeFloatingMessage(Uint8Array.from([...message, 0, 0])), { node: 'n1', entries });
  const frames = [message];
  for (const { address } of entries) {
    frames.push(encodeAnnouncement(7, address));
    t.strictSame(decodeAnswer(encodeAnnouncement(7, address)), { address, mac: 7 });
    t.not(decodeAnswer(encodeProbe(7, address))?.address, address, 'a probe claims nothing');
  }
  await fc.assert(
    fc.property(
      fc.constantFrom(...frames),
      fc.nat(90),
      fc.nat(90),
      fc.nat(255),
      (frame, end, at, byte) => {
        const damaged = frame.map((old, i) => (i === at ? byte : old)).slice(0, end);
        decodeAnswer(damaged);
        decodeFloatingMessage(damaged);
      },
    ),
    RUNS,
  );
});

t.test(
  'an address goes on the link of its subnet, and never replaces one of the host',
  async (t) => {
    const links = ['lo', 'eth0', 'eth1', 'wg0'].map((name, at) => ({
      index: at + 1,
      name,
      mac: undefined,
      hasCarrier: name !== 'eth1',
      framing: name.startsWith('eth') ? 'ethernet' : 'other',
    }));
    const all = (
      [
        [1, '198.51.100.1', 32],
        [2, '192.0.2.1', 24],
        [2, '2001:db8::1', 64],
        [2, '192.0.2.10', 32, true],
        [3, '203.0.113.1', 24],
        [4, '10.0.0.1', 24],
      ] as const
    ).map(([index, address, prefix, isFloating = false]) => ({
      index,
      address,
      prefix,
      isFloating,
    }));
    const cases = [
      ['192.0.2.10', 'eth0', 'on_link'],
      ['2001:db8::10', 'eth0', 'on_link'],
      ['192.0.2.1', 'own_address', 'own_address'],
      ['198.51.100.1', 'own_address', 'own_address'],
      ['192.0.2.255', 'reserved', 'on_link'],
      ['2001:db8::', 'reserved', 'on_link'],
      ['203.0.113.10', 'no_carrier', 'on_link'],
      ['10.0.0.10', 'no_link', 'lo'],
      ['198.51.100.10', 'no_link', 'lo'],
    ] as const;
    for (const [address, ...expected] of cases) {
      const sites = (['link', 'routed'] as const).map((mode) =>
        findSite(address, mode, all, links),
      );
      t.strictSame(
        sites.map(({ link, obstacle }) => link?.name ?? obstacle),
        expected,
        address,
      );
    }
  },
);

t.test('a routed address is held while the node is healthy, and parked afterwards', async (t) => {
  const address = '198.51.100.10';
  const healthy: CandidateInputs = {
    address,
    mode: 'routed',
    link: 'lo',
    mac: undefined,
    isUnplugged: false,
    isConfirmed: true,
    servedCount: 1,
    addressState: 'none',
    isDrained: false,
    isLeaving: false,
    isBusy: false,
  };
  for (const change of [{ servedCount: 0 }, { isDrained: true }, { isLeaving: true }]) {
    const election = new AddressElection('n1');
    const states = [{}, change, change, change, change, {}].map((fields, at) => {
      election.step({ kind: 'inputs', allInputs: [{ ...healthy, ...fields }] }, at * 2000);
      return election.candidates.get(address)?.wanted;
    });
    t.strictSame(states, ['held', 'parked', 'parked', 'parked', 'none', 'held']);
    t.strictSame(election.takeReady(), {
      entries: [],
      announcements: [],
      probes: [],
      receipts: [],
    });
  }
});

t.test('only a task that could serve keeps its service from being silent', async (t) => {
  const targets = [1, 2, 3, 4, 5, 6].map((mac) => ({ address: `10.255.0.${mac}`, mac, port: 80 }));
  /** The last task answers in the first way for 5 s, and then in the second. The others are gone. */
  const findReach = (hasUdp: boolean, ways: readonly string[]) => {
    const probes = new TaskProbes();
    const services = [{ id: 's', hasUdp, isWatched: true, listTargets: () => targets }];
    for (let nowMs = 0; nowMs < 7500; nowMs += 50) {
      const way = ways[Number(nowMs >= 5000)];
      probes.step({ kind: 'services', services }, nowMs);
      for (const target of probes.takeReady())
        if (target.mac === 6 && way !== 'drops')
          probes.step({ kind: 'answer', ...target, isAccepted: way === 'accepts' }, nowMs);
    }
    return probes.reachOf('s');
  };
  const cases = [
    ['accepts accepts', 'answers', 'answers'],
    ['accepts drops', 'silent', 'silent'],
    ['accepts refuses', 'silent', 'silent'],
    ['refuses refuses', 'silent', 'answers'],
    ['refuses drops', 'silent', 'silent'],
    ['drops drops', 'silent', 'assumed'],
    ['drops accepts', 'answers', 'answers'],
  ] as const;
  for (const [ways, ...expected] of cases)
    t.strictSame(
      [false, true].map((hasUdp) => findReach(hasUdp, ways.split(' '))),
      expected,
      ways,
    );
});

t.test('ports on different addresses have their own keys and numbers', async (t) => {
  const services = Array.from({ length: 200 }, (_, i) => ({
    id: `s${i}`,
    name: `s${i}`,
    labels: { 'shoal.address': `192.0.2.${i + 1}` },
    ports: [{ protocol: 'tcp', publishedPort: 443, targetPort: 443 }],
  }));
  const { ports, problems } = derivePublishedPorts({ services, endpoints: [], hostPorts: [] });
  t.strictSame(problems, []);
  t.equal(ports[0]?.key, 'tcp/443@192.0.2.1');
  t.equal(new Set(ports.map(({ floating }) => floating?.number)).size, 200);
});
