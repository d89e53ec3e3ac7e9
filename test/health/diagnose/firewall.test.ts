import t from 'tap';
import { allowRemedy } from '../../../src/health/diagnose/core/firewall-rules.ts';
import {
  type Arrivals,
  type Blocker,
  type EgressProbe,
  egressProblems,
  gatewayProblems,
  pairFindings,
  type Traffic,
} from '../../../src/health/diagnose/index.ts';
import { commandsOf } from '../../e2e/support/diagnose.ts';

const NFT: Blocker = { family: 'inet', table: 'filter', chain: 'forward', isPolicy: true };
const IPTABLES: Blocker = { ...NFT, family: 'ip', chain: 'INPUT', program: 'iptables' };
const PORT: Traffic = { kind: 'in', protocol: 'tcp', port: 80 };

t.test('a rule is worded for the program that manages the chain', async (t) => {
  const ufw: Blocker = { ...IPTABLES, manager: 'ufw' };
  const firewalld: Blocker = { ...NFT, manager: 'firewalld', chain: 'filter_IN_home' };
  const cases: readonly (readonly [Blocker, Traffic, string])[] = [
    [NFT, PORT, 'nft add rule inet filter forward tcp dport 80 accept'],
    [
      { ...NFT, isPolicy: false, chain: 'a;b' },
      { kind: 'to_tasks' },
      'nft insert rule inet filter NAME oifname shoal-ingress accept',
    ],
    [IPTABLES, PORT, 'iptables -A INPUT -p tcp --dport 80 -j ACCEPT'],
    [
      { ...IPTABLES, table: 'raw', chain: 'PREROUTING', isPolicy: false, program: 'ip6tables' },
      PORT,
      'ip6tables -t raw -I PREROUTING -p tcp --dport 80 -j ACCEPT',
    ],
    [
      { ...IPTABLES, chain: 'FORWARD' },
      { kind: 'egress' },
      'iptables -A FORWARD -i shoal-out -j ACCEPT && iptables -A FORWARD -o shoal-out -j ACCEPT',
    ],
    [ufw, PORT, 'ufw allow 80/tcp'],
    [ufw, { ...PORT, kind: 'out' }, 'ufw allow out 80/tcp'],
    [ufw, { kind: 'to_tasks' }, 'ufw allow out on shoal-ingress'],
    [
      { ...ufw, chain: 'ufw-user-forward' },
      { kind: 'egress' },
      'ufw route prepend allow in on shoal-out',
    ],
    [
      firewalld,
      PORT,
      'firewall-cmd --permanent --zone=home --add-port=80/tcp && firewall-cmd --reload',
    ],
  ];
  for (const [blocker, traffic, command] of cases)
    t.equal(commandsOf(allowRemedy(blocker, traffic)), command);
  t.match(
    allowRemedy({ ...firewalld, chain: 'filter_IN_home_deny' }, PORT),
    /^allow the traffic in the zone or policy .* filter_IN_home_deny$/,
    'an open port would not override a rich rule',
  );
});

t.test('tasks have egress if one target can be reached', async (t) => {
  const evaluate = (...stages: EgressProbe['stage'][]) =>
    egressProblems(stages.map((stage, i) => ({ address: `t${i}`, stage, blocker: undefined })))
      .map(({ text }) => text.replace(/.* to (?=t\d)/, ''))
      .join();
  t.equal(evaluate(), '');
  t.equal(evaluate('left'), '', 'a silent gateway');
  t.equal(evaluate('received', 'left'), '');
  t.equal(evaluate('answered', 'complete'), '');
  t.equal(evaluate('left', 'answered'), 't1 get replies that the host does not forward');
  t.equal(evaluate('received', 'received'), 't0 do not leave the host');
  t.equal(evaluate('unmasqueraded'), 't0 leave the host without masquerading');
  t.equal(evaluate('sent'), "t0 do not reach the host's bridge");
});

t.test("only a difference from the host's own connection is a finding", async (t) => {
  const compare = (stage: EgressProbe['stage'], hostStage: EgressProbe['stage']) =>
    egressProblems([{ address: 'gateway', stage, hostStage, blocker: undefined }])[0]?.text;
  t.equal(compare('left', 'left'), undefined);
  t.equal(compare('received', 'sent'), undefined);
  t.match(compare('received', 'left'), 'do not leave the host');
  t.match(compare('left', 'complete'), 'answers the host, but not');
});

t.test('a proxy that reaches no task blames the firewall only with a reason', async (t) => {
  const published = [80, 81].map((port) => ({ port, service: 'web' }));
  const evaluate = (more: Partial<Arrivals>) =>
    pairFindings([
      {
        id: 'a',
        hostname: 'a',
        network: { link: 'eth0', isVmware: false, published, paths: [] },
        arrivals: { beforeFirewall: [], behindFirewall: [], ...more },
      },
    ]).map(({ remedy }) => commandsOf(remedy));
  const untraced = { ...IPTABLES, isPolicy: false, isGuess: true };
  t.strictSame(evaluate({}), [], 'nothing was reported');
  t.strictSame(evaluate({ unserved: [], untraced }), []);
  t.strictSame(evaluate({ unserved: [81], untraced }), ['shoal trace web:81 --published']);
  t.strictSame(evaluate({ unserved: [80, 81] }), [
    'shoal trace web:80 --published',
    'shoal trace web:81 --published',
  ]);
  t.strictSame(evaluate({ unserved: [80, 81], untraced }), [
    'iptables -I OUTPUT -o shoal-ingress -j ACCEPT',
  ]);
  t.strictSame(
    evaluate({ unserved: [80], drops: [{ traffic: { kind: 'from_tasks' }, blocker: IPTABLES }] }),
    ['iptables -A INPUT -i shoal-ingress -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT'],
  );
});

t.test("a remedy that would override the operator's rule says so", async (t) => {
  const remedy = (isPolicy: boolean) =>
    egressProblems([
      { address: 'gateway', stage: 'received', blocker: { ...IPTABLES, isPolicy } },
    ])[0]?.remedy;
  t.match(remedy(false), / -I .*change nothing if you restrict tasks on purpose/);
  t.match(remedy(true), / -A .*save the rules$/);
});

t.test("a gateway's firewall is blamed only with evidence", async (t) => {
  const text = (blocker?: Blocker, hostStage?: EgressProbe['stage']) =>
    gatewayProblems([
      { address: 'printer', stage: 'complete', blocker: undefined },
      { address: 'camera', stage: 'received', blocker, hostStage },
    ])[0]?.text;
  const guess: Blocker = { ...IPTABLES, isGuess: true };
  t.match(text(NFT), /to camera; the firewall drops them in chain forward/);
  t.match(text(guess, 'complete'), /probably in chain/);
  t.equal(text(guess, 'sent'), undefined, 'the device is switched off');
  t.equal(text(), undefined);
});
