import t from 'tap';
import { parseBindTo } from '../../src/base/address-ranges.ts';
import type { NodeJson } from '../../src/cli/client/docker-json.ts';
import { AddressPlan, type ProbingHost } from '../../src/setup/address-plan.ts';
import { findNatAddress } from '../../src/setup/core/addresses.ts';
import { parseDialledHost, parseFacts } from '../../src/setup/wire/facts.ts';
import { fc } from '../support/properties.ts';

interface ModelHost {
  readonly own: string;
  /** Only hosts of this network reach `own`. Without one, all do. */
  readonly network?: string;
  readonly nat?: string;
  /** The router refuses connections to the control port. */
  readonly forwardsOnlySsh?: boolean;
  /** The host manages an existing swarm at this address. */
  readonly manages?: string;
}

const OPEN = { own: '11.0.0.9' };
const VPC1 = { own: '10.0.0.4', network: 'vpc', nat: '11.0.0.1' };
const VPC2 = { own: '10.0.0.5', network: 'vpc', nat: '11.0.0.2' };
/** Has the same private address as `VPC1`. */
const TWIN = { own: '10.0.0.4', network: 'other', nat: '11.0.0.3' };
const HOME = { own: '192.168.1.2', network: 'home', nat: '11.0.0.4', forwardsOnlySsh: true };

/** Returns the advertised addresses, or the obstacles. */
async function plan(models: ModelHost[], { managers = 1, flag = '', isPlain = false } = {}) {
  const listening = new Map<ModelHost, string>();
  const connect = (from: ModelHost, to: string, greeting?: string) => {
    const direct = models.find(
      (one) => one.own === to && [undefined, from.network].includes(one.network),
    );
    const target = direct ?? models.find((one) => one.nat === to && !one.forwardsOnlySsh);
    if (greeting) return target && listening.get(target) === greeting ? 'open' : 'lost';
    if (target?.manages) return 'open';
    return target || models.some(({ nat }) => nat === to) ? 'closed' : 'lost';
  };
  const hosts = models.map((model, at): ProbingHost => {
    const link = { ifname: 'eth0', flags: ['LOWER_UP'], addr_info: [{ local: model.own }] };
    return {
      name: `h${at}`,
      nodeId: model.manages ?? '',
      natAddress: model.nat,
      facts: parseFacts(`addresses=${JSON.stringify([link])}`),
      probe: async (targets, greeting) =>
        targets
          .map((target) => target.replace(':2377', ''))
          .map((to) => ({
            to,
            result: connect(model, to, greeting),
            source: model.own,
            interfaceName: 'eth0',
          })),
      whileListening(work) {
        listening.set(model, `h${at}`);
        return work(`h${at}`).finally(() => listening.delete(model));
      },
    };
  });
  const nodes = models.flatMap(({ manages: ID }) =>
    ID ? ({ ID, Status: { Addr: ID }, ManagerStatus: { Addr: `${ID}:2377` } } as NodeJson) : [],
  );
  const obstacles: string[] = [];
  return AddressPlan.make(
    {
      each: (items, work) => Promise.all(items.map(work)),
      object: (name, texts) => obstacles.push(`${name} ${texts}`),
      stopAtObstacles() {
        if (obstacles.length > 0) throw new Error(obstacles.join('\n'));
      },
    },
    {
      hosts,
      first: nodes.length > 0 ? undefined : hosts[0],
      promoted: hosts.slice(1, managers),
      nodes,
      wanted: flag ? parseBindTo(flag) : undefined,
      isPlain,
    },
  ).then(
    ({ advertised }) => hosts.map((one) => advertised.get(one)).join(' '),
    (error: Error) => error.message,
  );
}

t.test(
  "a NAT's address is advertised only where it is needed, and leads to the host",
  async (t) => {
    const open = { ...OPEN, manages: OPEN.own };
    const hidden = { ...VPC1, manages: VPC1.own };
    const cases: [string, ModelHost[], Parameters<typeof plan>[1], string | RegExp][] = [
      ['alone', [VPC1], {}, '10.0.0.4'],
      ['one VPC', [VPC1, VPC2], {}, '10.0.0.4 10.0.0.5'],
      ['a VPC and an outsider', [VPC1, VPC2, OPEN], { managers: 3 }, '11.0.0.1 11.0.0.2 11.0.0.9'],
      ['the outsider first', [OPEN, VPC1, VPC2], { managers: 3 }, '11.0.0.9 11.0.0.1 11.0.0.2'],
      [
        'equal private addresses',
        [VPC1, VPC2, TWIN],
        { managers: 3 },
        '11.0.0.1 11.0.0.2 11.0.0.3',
      ],
      ['a worker with only ssh forwarded', [VPC1, HOME], {}, '11.0.0.1 192.168.1.2'],
      ['such a first host', [HOME, OPEN], {}, /^h1 cannot reach .* h0 is behind NAT at 11.0.0.4/],
      ['such a manager', [OPEN, VPC1, HOME], { managers: 3 }, /h2 is behind NAT/],
      ['a host that reaches only itself', [{ ...VPC1, forwardsOnlySsh: true }, TWIN], {}, /NAT/],
      ['named by the user', [VPC1, VPC2], { flag: '11.0.0.0/24' }, '11.0.0.1 11.0.0.2'],
      ['excluded by the user', [VPC1, OPEN], { flag: 'eth0' }, /^h1 cannot reach .*NAT/],
      ['not named', [VPC1], { flag: 'wg0' }, /among 10.0.0.4 on eth0, 11.0.0.1 of its NAT$/],
      [
        'named for two',
        [HOME, { ...HOME, own: '192.168.1.3' }],
        { flag: HOME.nat },
        /shares the NAT/,
      ],
      ['an encrypted swarm', [open, VPC1], {}, '11.0.0.9 11.0.0.1'],
      ['a worker of a plain swarm', [open, VPC1], { isPlain: true }, '11.0.0.9 10.0.0.4'],
      [
        'its managers',
        [open, VPC1, TWIN],
        { isPlain: true, managers: 3 },
        '11.0.0.9 11.0.0.1 11.0.0.3',
      ],
      ['a private swarm', [hidden, VPC2], {}, '10.0.0.4 10.0.0.5'],
      ['a host outside it', [hidden, VPC2, OPEN], {}, /^h2 .*h0 is behind NAT.* by a VPN/],
    ];
    for (const [name, models, options, want] of cases) {
      const got = await plan(models, options);
      if (want instanceof RegExp) t.match(got, want, name);
      else t.equal(got, want, name);
    }
  },
);

t.test('finds the address that ssh has dialled', async (t) => {
  for (const [text, want] of [
    ['host alias\nhostname a.example\nport 2222\n', 'a.example'],
    ['hostname a.example\r\nproxyjump bastion\r\n', 'a.example'],
    ['hostname i-0123\nproxycommand session %h\n', undefined],
    ['hostname 11.0.0.1\nproxycommand nc %h %p\n', '11.0.0.1'],
    ['', undefined],
  ] as const)
    t.equal(parseDialledHost(text), want, JSON.stringify(text));
  const facts = parseFacts('connection=11.0.0.9 4000 10.0.0.4 22');
  for (const nat of ['11.0.0.1', '172.24.4.10']) t.equal(findNatAddress(facts, [nat]), nat);
  for (const dialled of [[], ['11.0.0.1', '10.0.0.4'], ['127.0.0.1'], ['0.0.0.0'], ['2a00::1']])
    t.equal(findNatAddress(facts, dialled), undefined, `[${dialled}]`);
  await fc.assert(
    fc.property(fc.oneof(fc.string(), fc.ipV4Extended(), fc.ipV6()), (text) => {
      const host = parseDialledHost(`hostname ${text}`) ?? '';
      return [host, undefined].includes(findNatAddress(facts, [host]));
    }),
  );
});
