import t from 'tap';
import {
  dockerUserProblems,
  type ExposedPort,
  parseIptables,
} from '../../../src/health/diagnose/index.ts';
import { commandsOf } from '../../e2e/support/diagnose.ts';
import { Netns } from '../../e2e/support/netns.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const HOST = '192.0.2.1';
const [STRANGER, FRIEND] = ['192.0.2.7', '192.0.2.8'];
const PORTS: readonly ExposedPort[] = [
  { protocol: 'tcp', port: 8080, service: 'web' },
  { protocol: 'tcp', port: 5432, containerPort: 5000, service: 'db' },
];
const examine = (rules: string, ports = PORTS) =>
  dockerUserProblems({
    program: 'iptables',
    table: parseIptables(rules),
    link: 'eth0',
    address: HOST,
    ports,
  });

/** The rules, and the flows that they close under Docker. */
const CASES: Record<string, readonly [readonly string[], RegExp]> = {
  'an empty chain': [[], /^$/],
  'all new flows from a link': [['-i eth0 -m conntrack --ctstate NEW -j DROP'], /./],
  "the example of Docker's manual": [[`-i eth0 ! -s ${FRIEND} -j DROP`], /stranger/],
  'exceptions before a drop': [
    [
      '-m conntrack --ctstate RELATED,ESTABLISHED -j RETURN',
      `-s ${FRIEND} -m comment --comment "an \\"old\\" -j DROP" -j ACCEPT`,
      '-p tcp -m multiport --dports 80,8000:8100 -j RETURN',
      '-j REJECT',
    ],
    /stranger 5432/,
  ],
  'the original port': [
    ['-p tcp -m conntrack --ctorigdstport 5432 --ctdir ORIGINAL -j DROP'],
    /5432/,
  ],
  'the translated port': [['-p tcp --dport 5000 -j DROP'], /5432/],
  'a port that is translated before the chain': [['-p tcp --dport 5432 -j DROP'], /^$/],
  'one client': [[`-s ${STRANGER} -j DROP`], /stranger/],
  'an extension that is not evaluated': [
    [`-m iprange ! --src-range ${FRIEND}-192.0.2.9 -j DROP`],
    /stranger/,
  ],
  'all links but one': [['! -i wg0 -o docker_gwbridge -j DROP'], /./],
  'a chain below': [['-p tcp --syn -d 172.16.0.0/12 -j DENY'], /./],
  'rules for what containers reach': [
    ['-i docker0 -j DROP', '-i shoal-out -j DROP', '-s 172.17.0.0/16 -j DROP', '-o eth0 -j DROP'],
    /^$/,
  ],
  'other protocols, destinations and states': [
    ['-p udp -j DROP', '-d 10.0.0.0/8 -j DROP', '-m conntrack --ctstate INVALID -j DROP'],
    /^$/,
  ],
};

const skip = skipUnless('lab', 'iptables', 'curl');

t.test('the printed rules close in INPUT what DOCKER-USER closes', { skip }, async (t) => {
  const [host, client] = [await Netns.make(t), await Netns.make(t)];
  const sh = (netns: Netns, script: string) => netns.must(['sh', '-ec', script]);
  await sh(
    host,
    `ip link add eth0 up type veth peer name eth0 netns ${client.name}
    ip address add ${HOST}/24 dev eth0; ip link set lo up`,
  );
  await sh(
    client,
    `ip link set eth0 up; for a in ${STRANGER} ${FRIEND}; do ip address add $a/24 dev eth0; done`,
  );
  const flows = PORTS.flatMap(({ port }) => [
    { name: `stranger ${port}`, netns: client, from: STRANGER, port },
    { name: `friend ${port}`, netns: client, from: FRIEND, port },
    { name: `host ${port}`, netns: host, from: HOST, port },
  ]);
  for (const [name, [rules, closes]] of Object.entries(CASES)) {
    const input = [
      ...['*filter', ':DOCKER-USER -', ':DENY -', '-A DENY -j DROP'],
      ...[...rules, '-j RETURN'].map((rule) => `-A DOCKER-USER ${rule}`),
      'COMMIT\n',
    ].join('\n');
    await host.must(['iptables-restore'], { input });
    const findings = async () => examine(await host.must(['iptables', '-S']));
    const found = await findings();
    const closed = flows.filter((flow) => flow.netns === client && closes.test(flow.name));
    t.strictSame(
      found.flatMap(({ text }) => text.match(/\d+(?=\/tcp)/g) ?? []).sort(),
      [...new Set(closed.map(({ port }) => `${port}`))].sort(),
      `${name}: ports`,
    );
    if (found.length === 0) continue;
    for (const { remedy } of found) await sh(host, commandsOf(remedy));
    t.strictSame(await findings(), [], `${name}: nothing is left to report`);
    // Nothing listens, so curl is refused (7) unless the firewall drops its packets (28).
    const codes = flows.map(async (flow) => {
      const limit = closed.includes(flow) ? '0.1' : '20';
      const curl = ['curl', '--noproxy', '*', '-m', limit, '--interface', flow.from];
      return (await flow.netns.run([...curl, `${HOST}:${flow.port}`])).code;
    });
    const expected = flows.map((flow) => (closed.includes(flow) ? 28 : 7));
    t.strictSame(await Promise.all(codes), expected, `${name}: flows`);
  }
});

t.test('INPUT decides whether a port is open', async (t) => {
  const withInput = (policy: string, ...rules: string[]) =>
    examine(
      [`-P INPUT ${policy}`, '-N DOCKER-USER', '-A DOCKER-USER -j DROP', ...rules].join('\n'),
    ).map(({ text }) => text.match(/\d+\/tcp/g)?.join());
  t.strictSame(withInput('DROP'), []);
  t.strictSame(withInput('DROP', '-A INPUT -p tcp -m tcp --dport 8080 -j ACCEPT'), ['8080/tcp']);
  t.strictSame(withInput('ACCEPT', '-A INPUT -s 203.0.113.9/32 -j DROP'), ['8080/tcp,5432/tcp']);
});

t.test('many ports and deeply shared chains stay within limits', async (t) => {
  const chains = Array.from({ length: 15 }, (_, i) => (i === 0 ? 'DOCKER-USER' : `C${i}`));
  const rules = [
    ...chains.map((name) => `-N ${name}`),
    ...chains.slice(1).flatMap((name, i) => Array(10).fill(`-A ${chains[i]} -j ${name}`)),
    '-A DOCKER-USER -i eth0 -j DROP',
  ];
  const ports = Array.from({ length: 31 }, (_, i) => ({ ...PORTS[0]!, port: 1 + i }));
  const commands = examine(rules.join('\n'), ports).map(({ remedy }) => commandsOf(remedy));
  t.strictSame(
    commands.map((line) => line.split(' && ').map((one) => one.split(',').length)),
    [[15, 15], [1]],
  );
});

t.test('ports that no rule tells apart are examined once', async (t) => {
  const blocked = Array.from(
    { length: 500 },
    (_, i) => `-A DOCKER-USER -s 10.${i >> 8}.${i & 255}.0/24 -j DROP`,
  );
  const table = parseIptables(
    [
      '-P INPUT ACCEPT',
      '-N DOCKER-USER',
      '-A DOCKER-USER -p tcp --dport 9007 -j RETURN',
      ...blocked,
    ].join('\n'),
  );
  const examineCounting = (count: number) => {
    let lookups = 0;
    const counting = new Map(table);
    counting.get = (name) => (++lookups ? table.get(name) : undefined);
    const ports = Array.from(
      { length: count },
      (_, i): ExposedPort => ({ protocol: 'tcp', port: 9000 + i, service: 's' }),
    );
    const facts = {
      program: 'iptables',
      table: counting,
      link: 'eth0',
      address: HOST,
      ports,
    } as const;
    const named = dockerUserProblems(facts).flatMap(({ text }) => text.match(/9\d{3}/g) ?? []);
    return { lookups, named: named.length };
  };
  const { lookups } = examineCounting(10);
  t.strictSame(examineCounting(300), { lookups, named: 299 });
});
