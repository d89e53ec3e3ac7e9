/** Shoal on hosts as people configure them. `npm run test:hosts` names the setups in SHOAL_TEST_HOSTS. */

import { existsSync } from 'node:fs';
import t, { type Test } from 'tap';
import { keepLog } from '../support/logs.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { type Check, hostChecks, runChecks, swarmChecks, type Traits, works } from './checks.ts';
import { SETUPS, type Setup } from './setups.ts';
import { buildSite, HOST, INSIDE } from './site.ts';
import { expectState, findUnloadable, readState } from './state.ts';
import { startAgent, startSwarm } from './swarm.ts';
import { startStream } from './traffic.ts';

const SHORT_FORM = ['ufw', 'networkd'];
const PROGRAMS = ['setpriv', 'sysctl', 'pgrep', 'curl', 'dig', 'nft', 'iptables'];

const say = (text: string) => process.stderr.write(`${text}\n`);

const chosen = process.env['SHOAL_TEST_HOSTS'];
const names = chosen === 'all' ? Object.keys(SETUPS) : (chosen?.split(' ') ?? SHORT_FORM);
const unknown = names.find((name) => !Object.hasOwn(SETUPS, name));
if (unknown !== undefined) {
  say(`there is no setup '${unknown}': choose from ${Object.keys(SETUPS).join(', ')}`);
  process.exit(2);
}

for (const name of names) {
  const setup = SETUPS[name]!;
  const skip = skipUnless('lab', 'ping', ...PROGRAMS, ...setup.programs);
  t.test(name, { skip }, (t) => testSetup(t, name, setup));
}

async function testSetup(t: Test, name: string, setup: Setup): Promise<void> {
  let stageStartMs = performance.now();
  const report = (stage: string, failures: readonly string[]) => {
    const seconds = ((performance.now() - stageStartMs) / 1000).toFixed(1);
    stageStartMs = performance.now();
    const result = failures.length === 0 ? 'ok' : 'FAILED';
    // The whole matrix takes minutes, so it shows its progress.
    if (chosen !== undefined)
      say(
        [`${name.padEnd(16)} ${stage.padEnd(28)} ${result} (${seconds} s)`, ...failures].join(
          '\n  ',
        ),
      );
    return t.ok(failures.length === 0, stage, { failures, at: null, stack: '' });
  };
  const check = async (stage: string, checks: readonly Check[]) =>
    report(stage, await runChecks(checks));

  const site = await buildSite(t, setup.needsCgroups ?? false);
  const { host, outside, inside } = site;
  const prepared = await setup.prepare(site);
  const traits: Traits = {
    addresses: HOST,
    hasFirewall: false,
    isRouter: false,
    hasKernelPath: true,
    // Linux 6.17 added the setting.
    hasIpv6Egress: existsSync('/proc/sys/net/ipv6/conf/all/force_forwarding'),
    ...prepared,
  };
  const ofHost = [...hostChecks(site, traits), ...(prepared.hostChecks ?? [])];
  const all = [...ofHost, ...swarmChecks(site, traits), ...(prepared.swarmChecks ?? [])];

  // A failure here is one of the setup.
  if (!(await check('before the installation', ofHost))) return;
  const stateBefore = await readState(host);
  // nft cannot load all that it prints of iptables' rules.
  const unloadableBefore = await findUnloadable(host);
  await startStream(outside, 'routed', INSIDE);

  const { init = `shoal swarm init --advertise-addr ${HOST[0]}`, peerLink = 'eth0' } = prepared;
  await startSwarm(site, init, peerLink);
  await check('fresh', all);
  const unloadable = await findUnloadable(host);
  report(
    'saved rules load',
    unloadable.filter((command) => !unloadableBefore.includes(command)),
  );

  await prepared.reload();
  await check('after a reload', all);
  const firstLog = host.outputOf('agent');

  await host.stop('agent');
  await startAgent(host);
  await check("after the agent's restart", all);

  await host.sh('shoal uninstall');
  await prepared.afterUninstall?.();
  // The kernel deletes the links of a task's namespace some time after its last process.
  const isRestored = works('the state is that before', () => expectState(host, stateBefore));
  await check('after shoal uninstall', [...ofHost, isRestored]);
  const hasRouted = inside.outputOf('server').includes('routed');
  report('routing at any moment', hasRouted === traits.isRouter ? [] : [`routed: ${hasRouted}`]);

  if (!t.passing()) keepLog('before-restart', firstLog);
}
