import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { builtProgram } from '../../src/base/io/package-root.ts';
import type { Lab } from '../../src/lab/lab.ts';
import { addLabHost } from '../e2e/support/lab-host.ts';
import { run, type Teardown } from '../e2e/support/process.ts';
import { CADDY_IMAGE, importCaddyImage } from '../support/caddy.ts';
import { progress, readOptions, refuse } from '../support/command-line.ts';
import { TestEngine } from '../support/engine.ts';
import { Pebble } from '../support/pebble.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { COMMON_HELP, COMMON_OPTIONS, commonFlags, Results } from './cases.ts';
import { type Pace, SHOP_HOST, Shop, type VersionName } from './releases/shop.ts';
import { withLab } from './with-lab.ts';

const VERSIONS: readonly VersionName[] = [
  'crash',
  'late-crash',
  'deaf',
  'slow',
  'errors',
  'only-errors',
];
/** With one replica no other task hides the loss of these. */
const ALONE: readonly VersionName[] = ['late-crash', 'errors'];
const PACE = { perSecond: 200, slowStartSeconds: 30, failingMsMax: 10_000 } satisfies Pace;
const DEPLOY_MS_MAX = 600_000;

const HELP = `npm run chaos -- releases: a bad version must not reach clients

Three nodes with engines serve the README's compose file by HTTPS, at ${PACE.perSecond} requests a second. Each version is built and
deployed with 'shoal stack deploy --wait'. A bad one must end rolled back, with its cause and an exit code other than 0.

  crash        exits at once                           no request may fail
  late-crash   exits after 3 s                         only the requests in that task may fail
  deaf         never listens                           no request may fail
  slow         listens after ${PACE.slowStartSeconds} s, and is good          no request may fail
  errors       answers the clients' path with 500      requests may fail for ${PACE.failingMsMax / 1000} s
  only-errors  answers all paths with 500              no request may fail

${ALONE.join(' and ')} are then tried with one replica, at a third of the rate. The load needs two idle processors.

  --only LIST    ${VERSIONS.join(',')}
${COMMON_HELP}
Exit code 1: a version has failed its test; 2: wrong arguments or a missing tool.
`;

export async function releases(args: string[]): Promise<void> {
  const { cases, driver, keep, json } = commonFlags(
    readOptions(HELP, COMMON_OPTIONS, args),
    VERSIONS,
  );
  const lack = skipUnless('engine', 'acme', 'caddy');
  if (lack) refuse(lack);
  const results = new Results(json);
  const startAgents = async (lab: Lab, owner: Teardown) => {
    for (const { name } of lab.nodes) {
      const { socket } = await TestEngine.up(owner);
      importCaddyImage([socket]);
      await lab.startAgent(name, { driver, extraFlags: ['--engine-socket', socket] });
    }
  };
  await withLab({ driver, keep, rewire: startAgents }, async ({ lab }, owner) => {
    const addresses = lab.nodes.map(({ address }) => address);
    const own = addresses[0]?.replace(/\d+$/, '200') ?? '';
    const client = await addLabHost(owner, lab, [`${own}/24`]);
    const pebble = await Pebble.start(owner, { netns: client, address: own });
    await pebble.setAddresses(SHOP_HOST, addresses);
    const builder = await TestEngine.up(owner, { flags: ['--bridge=none', '--iptables=false'] });
    const folder = join(lab.dir, 'shop');
    mkdirSync(folder);
    const env = { ...lab.envOf('node1'), SHOAL_BUILDER: builder.socket };
    const shoal = (...words: string[]) =>
      run(['env', '-C', folder, process.execPath, builtProgram('main.js'), ...words], {
        env,
        timeoutMs: DEPLOY_MS_MAX,
      });
    await shoal(
      'swarm',
      'update',
      ...pebble.flags,
      '--label-add',
      `shoal.http.image=${CADDY_IMAGE}`,
    );
    const atClient = (command: readonly string[]) => client.argv(command);
    const shop = new Shop(
      owner,
      { folder, addresses, rootFile: pebble.rootFile, shoal, atClient },
      PACE,
    );
    for (const replicas of [3, 1]) {
      const names = cases.filter((name) => replicas > 1 || ALONE.includes(name));
      if (names.length > 0) await shop.deployGood('good', replicas);
      for (const name of names) {
        progress(`deploying ${name}`);
        results.add(await shop.tryVersion(name));
      }
    }
  });
  results.finish();
}
