import t from 'tap';
import {
  defaultAdvertiseAddress,
  followAddresses,
  type HostAddress,
  localAddressOf,
  parseRemote,
  resolveAddress,
  resolveAddresses,
} from '../../../src/agent/host/addresses.ts';
import { updateAddresses } from '../../../src/agent/host/home-address.ts';
import { formatHostPort } from '../../../src/base/host-port.ts';

const HOST: readonly HostAddress[] = [
  { interfaceName: 'lo', address: '127.0.0.1', family: 'IPv4', loopback: true },
  { interfaceName: 'eth0', address: '10.1.0.5', family: 'IPv4', loopback: false },
  { interfaceName: 'eth0', address: 'fe80::1', family: 'IPv6', loopback: false },
  { interfaceName: 'six0', address: 'fd00::5', family: 'IPv6', loopback: false },
  { interfaceName: 'two0', address: '10.2.0.5', family: 'IPv4', loopback: false },
  { interfaceName: 'two0', address: '10.2.0.6', family: 'IPv4', loopback: false },
];

t.test('parses every form of an address option', async (t) => {
  const cases = [
    ['10.1.0.5', '10.1.0.5:2377'],
    ['10.1.0.5:2400', '10.1.0.5:2400'],
    ['eth0', '10.1.0.5:2377'],
    ['eth0:2400', '10.1.0.5:2400'],
    ['six0', '[fd00::5]:2377'],
    ['fd00::5', '[fd00::5]:2377'],
    ['[fd00:0::5]:2400', '[fd00::5]:2400'],
    ['1.2.3.4', '1.2.3.4:2377'],
  ] as const;
  for (const [text, want] of cases) {
    t.equal(formatHostPort(resolveAddress(text, 'advertise', 2377, HOST)), want, text);
  }
});

t.test('rejects invalid addresses', async (t) => {
  for (const text of [
    '',
    'eth9',
    '0.0.0.0',
    '::',
    '10.1.0.5:0',
    '10.1.0.5:x',
    '10.1.0.5:70000',
    '300.1.1.1',
    '10.1',
  ]) {
    t.throws(
      () => resolveAddress(text, 'advertise', 2377, HOST),
      { code: 'SWARM_BAD_ADDRESS' },
      `'${text}'`,
    );
  }
  t.throws(() => resolveAddress('two0', 'advertise', 2377, HOST), {
    code: 'SWARM_AMBIGUOUS_ADDRESS',
  });
  t.equal(
    resolveAddress('0.0.0.0', 'listen', 2377, HOST).address,
    '0.0.0.0',
    'the unspecified address is valid for listening',
  );
});

t.test('advertises the only address, and requires a choice between several', async (t) => {
  const everywhere = { address: '0.0.0.0', port: 2377 };
  t.equal(defaultAdvertiseAddress(everywhere, HOST.slice(0, 4)), '10.1.0.5', 'prefers IPv4');
  t.equal(defaultAdvertiseAddress(everywhere, HOST.slice(3, 4)), 'fd00::5');
  t.equal(defaultAdvertiseAddress({ address: '10.2.0.6', port: 1 }, HOST), '10.2.0.6');
  t.throws(() => defaultAdvertiseAddress(everywhere, HOST), { code: 'SWARM_AMBIGUOUS_ADDRESS' });
  t.throws(() => defaultAdvertiseAddress(everywhere, HOST.slice(0, 1)), {
    code: 'SWARM_AMBIGUOUS_ADDRESS',
  });
});

t.test('parses the address of a remote manager', async (t) => {
  t.strictSame(parseRemote('10.1.0.5'), { address: '10.1.0.5', port: 2377 });
  t.strictSame(parseRemote('manager.example:2400'), { address: 'manager.example', port: 2400 });
  t.throws(() => parseRemote('10.1.0.5:x'), { code: 'SWARM_BAD_ADDRESS' });
});

t.test('connects to its own listener over loopback if that has no address', async (t) => {
  const cases = [
    ['0.0.0.0', '127.0.0.1'],
    ['::', '::1'],
    ['10.1.0.5', '10.1.0.5'],
  ] as const;
  for (const [address, want] of cases)
    t.strictSame(localAddressOf({ address, port: 4000 }), { address: want, port: 4000 });
});

const hostWith = (...addresses: readonly string[]): HostAddress[] =>
  addresses.map((address) => ({
    interfaceName: 'eth0',
    address,
    cidr: `${address}/24`,
    family: address.includes(':') ? 'IPv6' : 'IPv4',
    loopback: false,
  }));

const NO_OPTIONS = { listenAddress: '', advertiseAddress: '', dataPathAddress: '' };
const savedWith = (options: Partial<typeof NO_OPTIONS>, host: readonly HostAddress[]) => ({
  ...resolveAddresses({ ...NO_OPTIONS, ...options }, host),
  managers: [],
  manager: true,
});

t.test('chooses the only address of the host by default', async (t) => {
  t.strictSame(resolveAddresses(NO_OPTIONS, hostWith('192.0.2.1')), {
    listen: { address: '0.0.0.0', port: 2377 },
    advertise: { address: '192.0.2.1', port: 2377 },
    dataPathAddress: '192.0.2.1',
    home: { interfaceName: 'eth0', address: '192.0.2.1', isExplicit: false },
  });
  t.match(resolveAddresses(NO_OPTIONS, hostWith('2001:db8::1')), {
    listen: { address: '::' },
    advertise: { address: '2001:db8::1' },
  });
  t.throws(() => resolveAddresses(NO_OPTIONS, hostWith('192.0.2.1', '192.0.2.2')), {
    code: 'SWARM_AMBIGUOUS_ADDRESS',
  });
});

t.test('replaces an address that the host no longer has', async (t) => {
  const saved = savedWith({}, hostWith('192.0.2.1'));
  t.equal(updateAddresses(saved, hostWith('192.0.2.1')), saved, 'unchanged');
  t.match(updateAddresses(saved, hostWith('192.0.2.9')), {
    advertise: { address: '192.0.2.9', port: 2377 },
    dataPathAddress: '192.0.2.9',
  });
  t.equal(updateAddresses(saved, hostWith('192.0.2.8', '192.0.2.9')), saved, 'ambiguous');
  t.equal(updateAddresses(saved, []), saved, 'no interface is up yet');
});

t.test('replaces a configured address of this host too', async (t) => {
  const saved = savedWith(
    { advertiseAddress: '192.0.2.1:5000' },
    hostWith('192.0.2.1', '192.0.2.2'),
  );
  t.match(updateAddresses(saved, hostWith('192.0.2.9')), {
    advertise: { address: '192.0.2.9', port: 5_000 },
  });
});

t.test('keeps an advertised address that is not of this host', async (t) => {
  const saved = savedWith({ advertiseAddress: '203.0.113.5' }, hostWith('192.0.2.1'));
  t.equal(saved.advertiseGiven, true);
  t.equal(updateAddresses(saved, hostWith('192.0.2.1')), saved);
  t.equal(updateAddresses(saved, hostWith('192.0.2.9')), saved);
});

t.test('keeps the address while only other networks are up', async (t) => {
  const on = (interfaceName: string, address: string) =>
    hostWith(address).map((one) => ({ ...one, interfaceName }));
  const storage = on('eth1', '198.51.100.1');
  const saved = savedWith({ advertiseAddress: 'eth0' }, [...hostWith('192.0.2.1'), ...storage]);
  const early = [
    storage,
    on('docker0', '172.17.0.1'),
    on('br-0123456789ab', '172.18.0.1'),
    hostWith('2001:db8::1'),
    hostWith('169.254.3.4'),
  ];
  for (const host of early) t.equal(updateAddresses(saved, host), saved, JSON.stringify(host));
  for (const name of ['eth0', 'wlan0']) {
    const { advertise } = updateAddresses(saved, [...early.flat(), ...on(name, '192.0.2.9')]);
    t.equal(advertise.address, '192.0.2.9', `a new lease on ${name}`);
  }
});

t.test('a running node follows only the one new address of its interface', async (t) => {
  const options = { listenAddress: '', advertiseAddress: '10.2.0.5', dataPathAddress: 'eth0' };
  const node = resolveAddresses(options, HOST);
  const follow = (lost: string, interfaceName: string, ...added: string[]) => {
    const moved = followAddresses(node, HOST, [
      ...HOST.filter(({ address }) => address !== lost),
      ...added.map(
        (address): HostAddress => ({
          interfaceName,
          address,
          family: address.includes(':') ? 'IPv6' : 'IPv4',
          loopback: false,
        }),
      ),
    ]);
    return moved && `${moved.advertise.address} ${moved.dataPathAddress}`;
  };
  t.equal(follow('10.2.0.5', 'two0', '10.2.0.9'), '10.2.0.9 10.1.0.5');
  t.equal(follow('10.1.0.5', 'eth0', '10.1.0.9'), '10.2.0.5 10.1.0.9', 'the data path alone');
  t.equal(follow('', 'two0', '10.2.0.9'), '10.2.0.5 10.1.0.5', 'an additional address');
  t.equal(follow('10.2.0.5', 'two0'), undefined, 'not an older secondary address');
  t.equal(follow('10.2.0.5', 'vpn0', '10.8.0.1'), undefined, 'not another interface');
  t.equal(
    follow('10.2.0.5', 'two0', '169.254.3.3', 'fd00::9'),
    undefined,
    'not link-local or IPv6',
  );
  t.equal(follow('10.2.0.5', 'two0', '10.2.0.8', '10.2.0.9'), undefined, 'not one of two');
});
