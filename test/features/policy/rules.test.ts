import t from 'tap';
import {
  lostPolicyWarnings,
  weakerDefaultWarnings,
} from '../../../src/api/core/policy-warnings.ts';
import { Prng } from '../../../src/base/prng.ts';
import { formatCheck } from '../../../src/features/policy/cli/command.ts';
import {
  type CheckedService,
  type CheckedSwarm,
  checkFlow,
  readIngressPolicy,
  readPolicy,
  readReach,
} from '../../../src/features/policy/index.ts';
import { labelRefusal } from '../../../src/model/label-problems.ts';
import {
  ACCEPT_RULES,
  formatAcceptRule,
  formatReachRule,
  joinRules,
  REACH_RULES,
  RULES_MAX,
} from '../../../src/model/policy-rules.ts';
import { NAMESPACE_LABEL } from '../../../src/model/service-model.ts';
import type { Labels } from '../../../src/model/swarm-model.ts';
import { exactly } from '../../support/exactly.ts';

const accept = (text: string) => ACCEPT_RULES.parse(text)?.map(formatAcceptRule);
const reach = (text: string) => REACH_RULES.parse(text)?.map(formatReachRule);

t.test('ordinary spellings give the same rules', async (t) => {
  for (const [text, clean] of Object.entries({
    'api:5432': 'api:5432/tcp',
    'api : 53/UDP ,\r\n Stack:shop,': 'api:53/udp,stack:shop',
    'api:8000-8100\nweb:ICMP': 'api:8000-8100/tcp,web:icmp',
    '*:80,ANY:udp': 'any:80/tcp,any:udp',
    'container:my.box:22,service:any,service:stack:80':
      'attachment:my.box:22/tcp,service:any,service:stack:80/tcp',
    None: 'none',
  }))
    t.equal(joinRules(accept(text) ?? ['invalid']), clean, text);
  for (const [text, clean] of Object.entries({
    '192.0.2.7/24:443': '192.0.2.0/24:443/tcp',
    '192.0.2.7:53/udp, Host, internet:443': '192.0.2.7/32:53/udp,host,internet:443/tcp',
    '2001:DB8::1/32:443,[2001:db8::1]:icmp,2001:db8::1':
      '[2001:db8::/32]:443/tcp,[2001:db8::1/128]:icmp,2001:db8::1/128',
    '*:udp,0.0.0.0/0,::/0': 'any:udp,0.0.0.0/0,::/0',
  }))
    t.equal(joinRules(reach(text) ?? ['invalid']), clean, text);
});

t.test('a refusal names the rule and its fault', async (t) => {
  const cases: readonly (readonly [string, string, RegExp])[] = [
    ['accept', '', /empty; write 'none'/],
    ['accept', 'web,api:54x', /in 'api:54x', ports are written as/],
    ['accept', 'api:0', /from 1 to 65535/],
    ['accept', 'api:90-80', /lower one/],
    ['accept', 'api:80/sctp', /ports are written/],
    ['accept', 'api:80:81', /commas separate/],
    ['accept', 'api web', /a source is/],
    ['accept', 'stack:', /a source is/],
    ['accept', '5432', /as in any:5432/],
    ['accept', 'api:5432,53/udp', /each port needs a rule of its own, as in api:53\/udp$/],
    ['accept', 'web,stack:shop:80, 443', /as in stack:shop:443$/],
    ['reach', 'internet:80,443', /as in internet:443$/],
    ['reach', '[fd00::1]:80,443', /as in \[fd00::1\]:443$/],
    ['accept', '10.0.0.0/8:80', /addresses belong in/],
    ['accept', 'none,api', /stand alone/],
    ['accept', `a\u001b[2J`, /in 'a\?\[2J'/],
    ['accept', 'a,'.repeat(RULES_MAX + 1), /more than 1024/],
    ['reach', 'example.com:443', /no DNS name/],
    ['reach', '192.0.2.0/33', /a destination is/],
    ['reach', '::ffff:192.0.2.1', /a destination is/],
    ['reach', 'fe80::1%eth0', /a destination is/],
    ['reach', 'host:80; flush ruleset', /ports are written/],
    ['policy', 'deny', /enforce, audit or off/],
  ];
  for (const [name, text, reason] of cases)
    for (const scope of ['service', 'swarm'] as const)
      t.match(labelRefusal(scope, { [`shoal.${name}`]: text }), reason, `${name} ${reason}`);
});

t.test('any text is refused with a reason, or survives formatting', async (t) => {
  const prng = new Prng(1);
  const parts =
    'api stack service any none host : : : :: , / - [ ] . 0 80 24 65536 tcp udp icmp 10.0.0.1 fd00 * \n %'.split(
      ' ',
    );
  const wrong: string[] = [];
  let valid = 0;
  for (let i = 0; i < 20_000; i++) {
    const length = 1 + prng.nextBelow(6);
    const text = Array.from({ length }, () => parts[prng.nextBelow(parts.length)]).join('');
    for (const [syntax, format] of [
      [ACCEPT_RULES, accept],
      [REACH_RULES, reach],
    ] as const) {
      const rules = format(text);
      if (rules !== undefined) valid++;
      const isRight = rules
        ? JSON.stringify(syntax.parse(joinRules(rules))) === JSON.stringify(syntax.parse(text))
        : syntax.explain?.(text) !== undefined;
      if (!isRight) wrong.push(text);
    }
  }
  t.strictSame(wrong, []);
  t.ok(valid > 1000);
});

t.test('the nearest object sets the mode, and rules add up', async (t) => {
  const [audit, off, enforce] = ['audit', 'off', 'enforce'].map((one) => ({ 'shoal.policy': one }));
  const rule = { 'shoal.accept': 'api', 'shoal.reach': 'host' };
  const cases: readonly (readonly [...(Labels | undefined)[], string | undefined])[] = [
    [{}, {}, {}, undefined],
    [{ 'shoal.reach': 'none' }, {}, {}, undefined],
    [rule, {}, audit, 'enforce 1'],
    [{ ...rule, ...audit }, enforce, rule, 'audit 2'],
    [{}, rule, audit, 'enforce 1'],
    [undefined, {}, enforce, 'enforce 0'],
    [{}, off, enforce, undefined],
    [{ ...rule, ...off }, enforce, enforce, undefined],
    [{ 'shoal.accept': '?', 'shoal.policy': '?' }, {}, {}, 'enforce 0'],
    [{}, { 'shoal.bench': '1' }, enforce, undefined],
  ];
  const show = (one?: { mode: string; rules: readonly unknown[] }) =>
    one && `${one.mode} ${one.rules.length}`;
  for (const one of cases) {
    const [service, network = {}, swarm = {}] = one as readonly Labels[];
    t.equal(show(readPolicy({ service, network, swarm })), one[3], JSON.stringify(one));
  }
  t.equal(show(readIngressPolicy({ swarm: {} }, [audit ?? {}, rule])), 'enforce 0');
  t.equal(show(readIngressPolicy({ swarm: rule }, [off ?? {}])), undefined);
  t.equal(show(readIngressPolicy({ service: rule, swarm: {} }, [])), 'enforce 0');
  t.equal(show(readReach(enforce ?? {}, {})), undefined);
  t.equal(show(readReach(rule, { ...rule, ...audit })), 'enforce 2');
  t.equal(show(readReach({}, { ...rule, ...audit })), 'audit 1');
  t.equal(show(readReach(off ?? {}, rule)), undefined);
});

t.test('policy check names the deciding rule', async (t) => {
  const mesh = { name: 'mesh', labels: {}, internal: false };
  const back = { name: 'back', labels: { 'shoal.policy': 'audit' }, internal: true };
  const VIPS: Record<string, string[]> = { shop_db: ['10.0.1.3', 'fd00::3'] };
  const service = (name: string, labels: Labels = {}, networks = [mesh]) => {
    const [stack, short] = name.split('_');
    const all = { ...labels, ...(short && stack && { [NAMESPACE_LABEL]: stack }) };
    return [name, { name, labels: all, networks, addresses: VIPS[name] ?? [] }] as const;
  };
  const swarm: CheckedSwarm = {
    labels: {},
    subnets: new Map([
      [mesh, ['10.0.1.0/24', 'fd00::/64']],
      [back, ['10.0.2.0/24']],
    ]),
    nodes: new Map([['192.0.2.9', 'node2']]),
    services: new Map<string, CheckedService>([
      service('shop_db', { 'shoal.accept': 'api:5432,cron,stack:mon:icmp,container:debug:udp' }),
      service('shop_api', { 'shoal.reach': 'internet:443,host:53/udp' }, [mesh, back]),
      service('blog_web'),
      service('shop_web'),
      service('mon_probe', {}, [mesh, back]),
      service('api'),
      service('cron'),
      service('vault', {}, [back]),
      ['agent', { ...service('agent', { 'shoal.reach': 'none' }, [])[1], isOnHost: true }],
    ]),
  };
  for (const [question, expected] of Object.entries({
    'shop_api db:5432':
      /^allowed: shop_api to shop_db 5432\/tcp on network mesh\n {2}the rule api:5432\/tcp of service shop_db allows it$/,
    'api db:5432': /^denied.*enforce\n.*add service:api:5432\/tcp to the label shoal.accept/s,
    'shop_api db:5432/udp': /^denied/,
    'cron db:1': /^allowed.*rule cron of/s,
    'probe db:icmp': /^allowed.*stack:mon:icmp/s,
    'db db:5432': /^denied/,
    'container:debug db:9/udp': /^allowed/,
    'container:cron db:1': /^denied/,
    'probe shop_api:80': /^allowed.*no policy applies.*\naudited.*network back is in the mode/s,
    'vault container:debug:80': /^audited.*shoal.accept of the swarm/s,
    'vault db:5432': /^unreachable.*share no network/s,
    'vault 192.0.2.1:443': /^unreachable.*internal/s,
    'shop_api 192.0.2.1:443': /^allowed.*internet:443/s,
    'shop_api [2001:db8::1]:443': /^allowed/,
    'shop_api 169.254.1.1:443': /^denied.*add 169.254.1.1:443\/tcp to/s,
    'shop_api host:443': /^denied/,
    'shop_api host:53/udp': /^allowed/,
    'cron 10.0.1.3:1': /^allowed: cron to shop_db.*rule cron of/s,
    'api 10.0.1.3:5432': /^denied: api to shop_db/,
    'container:x [FD00::3]:5432': /^denied: attachment:x to shop_db/,
    'api 10.0.1.4:5432': /^10.0.1.4 is on the network mesh/,
    'api 10.0.2.4:5432': /^allowed.*no label shoal.reach/s,
    'shop_api 192.0.2.9:53/udp': /^allowed.*on node2, the rule host.*\ndenied.*on other nodes/s,
    'shop_api 192.0.2.9:443': /^denied.*on node2, no rule.*\nallowed.*other nodes, the rule inter/s,
    'shop_api 192.0.2.9:22': /^denied.*\n {2}no rule allows it.*\n.*$/,
    'agent 192.0.2.1:443': /^allowed.*no effect on agent, which is on the network host/s,
    'api agent:9100': /^agent is on the network host.*write host:PORT/,
    'web db:1': /^several stacks.*blog_web or shop_web/,
    'shop_apo db:1': /did you mean shop_api/,
    'cron db': /not a destination with one port/,
    'cron db:1-2': /not a destination with one port/,
  })) {
    const [from = '', to = ''] = question.split(' ');
    const answer = checkFlow(swarm, from, to);
    t.match(typeof answer === 'string' ? answer : formatCheck(answer), expected, question);
  }
});

t.test('an update that drops the labels of policy gives a warning', async (t) => {
  const [rule, reach] = [{ 'shoal.accept': 'api' }, { 'shoal.reach': 'none' }];
  const mode = (value: string) => ({ 'shoal.policy': value });
  const cases: readonly (readonly [Labels, Labels, RegExp?])[] = [
    [{ ...rule, ...mode('enforce') }, {}, /db has lost shoal.accept, so/],
    [{ ...rule, ...reach, ...mode('audit') }, {}, /lost shoal.accept and shoal.reach, so/],
    [{ ...rule, ...reach }, rule, /lost shoal.reach, so/],
    [mode('enforce'), reach, /lost shoal.policy, so/],
    [rule, mode('enforce')],
    [{ ...rule, ...mode('audit') }, rule],
    [{ ...rule, ...mode('off') }, {}],
    [
      reach,
      mode('off'),
      /^service db changes the mode of flows to the outside from enforce to off,/,
    ],
    [rule, { ...rule, ...mode('audit') }, /incoming flows from enforce to audit/],
    [{ ...rule, ...reach }, { ...rule, ...mode('audit') }, /lost shoal.reach.*incoming flows from/],
    [{}, { ...rule, ...mode('audit') }],
    [{}, rule],
  ];
  for (const [before, after, warning] of cases)
    t.match(
      lostPolicyWarnings('db', before, after, { networks: [], swarm: {} }).join(),
      warning ?? /^$/,
    );
  for (const defaults of [
    { networks: [{}, mode('enforce')], swarm: {} },
    { networks: [], swarm: rule },
    { networks: [], swarm: reach },
  ]) {
    t.match(
      lostPolicyWarnings('db', {}, mode('audit'), defaults),
      exactly([/from enforce to audit/]),
    );
    t.strictSame(lostPolicyWarnings('db', {}, rule, defaults), []);
  }
  t.match(
    weakerDefaultWarnings(rule, {}),
    exactly([/^the swarm's default .* from enforce to off/]),
  );
  t.strictSame(weakerDefaultWarnings(mode('audit'), rule), []);
});
