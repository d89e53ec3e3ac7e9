import { once } from 'node:events';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { differences, findingsOf } from './support/diagnose.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { EVENT_TIMEOUT_MS, must, run } from './support/process.ts';
import { Topology } from './support/topology.ts';

const skip = skipUnless('lab', 'g++', 'faketime', 'python3', 'unshare');
const NO_AGENT = /^warning agent_down .*start 'shoal agent'/;
const SLOW_FLUSH = '#include <unistd.h>\nint fdatasync(int) { return usleep(150000); }';
const LISTEN =
  "import socket, time; s = socket.create_server(('', 7946)); print('ready', flush=True); time.sleep(600)";

/** `shoal doctor` for an agent with this configuration that does not run. */
function doctorArgv(folder: string, config: object): string[] {
  const file = join(folder, 'config.json');
  writeFileSync(
    file,
    JSON.stringify({ 'data-dir': join(folder, 'data'), 'engine-socket': 'none', ...config }),
  );
  return [
    ...shoalArgv,
    'doctor',
    '--json',
    '--config',
    file,
    '--socket',
    join(folder, 'none.sock'),
  ];
}

t.test('taken ports, a full disk, a missing engine', { skip }, async (t) => {
  const [folder, host] = [scratch(t), await Netns.make(t)];
  await host.must('ip link add flannel.1 up type vxlan id 1 dstport 4789'.split(' '));
  const holder = host.start(t, ['python3', '-c', LISTEN]);
  await until('the port is taken', EVENT_TIMEOUT_MS, () => holder.output().includes('ready'));
  mkdirSync(join(folder, 'data'));
  const fill =
    'mount -t tmpfs -o size=1m none "$0" && head -c 1M /dev/zero > "$0/fill" && exec "$@"';
  const result = await host.run([
    ...['unshare', '--mount', 'sh', '-c', fill, join(folder, 'data')],
    ...doctorArgv(folder, { 'engine-socket': join(folder, 'engine.sock') }),
  ]);
  const expected = [
    NO_AGENT,
    /^failure port_taken .*4789\/udp is taken by the vxlan device flannel.1 => delete the device.*--data-path-port/,
    new RegExp(
      `^failure port_taken .*7946/tcp is taken by process ${holder.child.pid} .*--gossip-port`,
    ),
    /^failure disk_full .*has 0 MiB free => free some space/,
    /^failure engine_missing .*engine.sock does not answer => start it/,
  ];
  t.strictSame(differences(findingsOf(result), expected), []);
  t.equal(result.code, 1);
});

t.test('a slow disk, an old engine, a bad configuration', { skip }, async (t) => {
  const [folder, host] = [scratch(t), await Netns.make(t)];
  const [library, socket] = [join(folder, 'slow.so'), join(folder, 'engine.sock')];
  await must(['g++', '-shared', '-fPIC', '-xc++', '-', '-o', library], { input: SLOW_FLUSH });
  const engine = createServer((_, response) => response.setHeader('Api-Version', '1.39').end('OK'));
  t.teardown(() => void engine.close());
  await once(engine.listen(socket), 'listening');
  const argv = doctorArgv(folder, { 'engine-socket': socket });
  const slow = { env: { LD_PRELOAD: library, UV_USE_IO_URING: '0' } };
  const result = await host.run(argv, slow);
  const expected = [
    NO_AGENT,
    /^warning disk_slow .*takes \d+ ms => .*faster/,
    /^failure engine_old .*API 1.39.* => upgrade/,
  ];
  t.strictSame(differences(findingsOf(result), expected), []);
  t.equal(result.code, 1);
  const withoutEngine = doctorArgv(folder, { 'engine-socket': 'none' });
  t.equal((await host.run(withoutEngine, slow)).code, 0, 'a warning alone');
  t.equal((await host.run([...withoutEngine, '--strict'], slow)).code, 1);
  t.strictSame(
    readdirSync(folder).sort(),
    ['config.json', 'engine.sock', 'slow.so'],
    'nothing is left',
  );
  const bad = findingsOf(await host.run(doctorArgv(folder, { gosip: 1 })));
  t.strictSame(differences(bad, [NO_AGENT, /^failure configuration .*'gosip'.*unknown key/]), []);
});

t.test('an agent outside a swarm; certificates of a stopped one', { skip }, async (t) => {
  const lab = await Topology.build(t, { nodes: ['a'] });
  await lab.startAgents();
  const alone = findingsOf(await lab.shoal('a', 'doctor', '--json'));
  t.strictSame(
    differences(alone, [
      /^note swarm_state .*is not part of a swarm.*check that \/\S+ is the right data directory/,
    ]),
    [],
  );
  await lab.init({ DataPathPort: 7789 });
  await lab.lab.stopAgent('a');
  // Neither this device nor the one that the kernel path keeps is in the way.
  await lab.ip('a', 'link add other up type vxlan id 1 dstport 4789');
  const argv = doctorArgv(scratch(t), { 'data-dir': lab.lab.node('a').dataDir });
  const cases = {
    '+85d':
      /^warning certificate_expiry .*node's certificate expires in 5 days => .*reach a manager/,
    '+100d': /^failure certificate_expiry .*node's certificate expired 10 days ago/,
    '-30d': /^failure clock_skew .*becomes valid only in .* => .*NTP/,
  };
  for (const [offset, expected] of Object.entries(cases)) {
    const result = await run(
      lab.argvOn('a', ['faketime', '-m', '--exclude-monotonic', '-f', offset, ...argv]),
    );
    t.strictSame(differences(findingsOf(result), [NO_AGENT, expected]), [], offset);
  }
});
