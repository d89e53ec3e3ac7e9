import { mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { EVENT_TIMEOUT_MS, type Teardown } from './support/process.ts';

/** Prints the datagrams of an abstract unix socket, in place of systemd. */
const RECEIVER = String.raw`
  use Socket; $| = 1;
  socket(S, AF_UNIX, SOCK_DGRAM, 0); bind(S, pack("S", AF_UNIX) . "\0notify") or die $!;
  print "listening\n"; print "$m\n" while defined recv(S, $m, 4096, 0);`;

async function makeHost(t: Teardown) {
  const dir = scratch(t);
  const netns = await Netns.make(t);
  await netns.must(['ip', 'link', 'set', 'lo', 'up']);
  const [file, socket] = [join(dir, 'config.json'), join(dir, 'sock')];
  const configure = (keys: object) =>
    writeFileSync(
      file,
      JSON.stringify({ 'data-dir': join(dir, 'data'), socket, 'engine-socket': 'none', ...keys }),
    );
  configure({});
  return { dir, netns, socket, configure, agent: [...shoalArgv, 'agent', '--config', file] };
}

const printed = (read: () => string, pattern: RegExp) =>
  until(String(pattern), EVENT_TIMEOUT_MS, () => pattern.test(read()));

t.test(
  'reports to systemd and reloads its configuration',
  { skip: skipUnless('lab', 'perl') },
  async (t) => {
    const { dir, netns, socket, configure, agent } = await makeHost(t);
    const systemd = netns.start(t, ['perl', '-e', RECEIVER]);
    await printed(systemd.output, /listening/);
    configure({ label: ['rack=a'] });
    const toJournal = 'JOURNAL_STREAM=$(stat -Lc %d:%i /proc/$$/fd/1) exec "$@"';
    const running = netns.start(
      t,
      ['sh', '-c', toJournal, 'sh', ...agent, '--socket-group', '4242'],
      {
        env: { NOTIFY_SOCKET: '@notify', WATCHDOG_USEC: '400000' },
      },
    );
    await printed(systemd.output, /READY=1/);
    t.equal(statSync(socket).gid, 4242);
    const client = new AgentClient(socket);
    await client.call('POST', '/swarm/init', { ListenAddr: '127.0.0.1:2377' });
    await printed(systemd.output, /WATCHDOG=1\nSTATUS=swarm: active/);
    await printed(running.output, /^<6>\{"level":"info".*agent started/m);

    const reload = () => netns.run([...shoalArgv, 'reload', '--socket', socket]);
    const changed = { label: ['rack=b'], 'generic-resource': ['gpu=2'], 'log-level': 'debug' };
    configure({ ...changed, 'gossip-port': 8000, 'socket-group': 'root' });
    t.has(await reload(), {
      code: 0,
      stdout:
        'Applied: log-level, label, generic-resource\nRestart the agent to apply: gossip-port\n',
    });
    await until('the managers know the label and resource', EVENT_TIMEOUT_MS, async () => {
      const nodes = JSON.stringify(await client.call('GET', '/nodes'));
      return nodes.includes('"rack":"b"') && nodes.includes('"gpu"');
    });
    await printed(running.output, /^<7>.*api request/m);
    await printed(running.output, /^<4>.*"needRestart":\["gossip-port"\]/m);

    configure({ label: ['rack=c'], 'log-level': 'loud' });
    t.match(await reload(), { code: 1, stderr: /nothing was reloaded: 'log-level' in/ });
    running.child.kill('SIGHUP');
    await printed(running.output, /(<3>[^\n]*reloading the configuration failed.*){2}/s);
    t.match(await client.call('GET', '/info'), { Labels: ['rack=b'] });
    configure({ ...changed, 'log-file': dir });
    t.match(await reload(), { code: 1, stdout: /no changes/, stderr: /cannot open the log file/ });

    const log = join(dir, 'log');
    configure({ ...changed, 'log-file': log });
    t.equal((await reload()).stdout, 'Applied: log-file\n');
    renameSync(log, `${log}.1`);
    writeFileSync(log, '');
    running.child.kill('SIGHUP');
    await printed(() => readFileSync(log, 'utf8'), /^\{.*configuration reloaded/m);

    configure({ 'log-file': '/dev/full' });
    await client.call('POST', '/shoal/v1/reload');
    t.equal((await running.stop()).code, 0, 'a log on a full disk does no harm');
    await printed(systemd.output, /STOPPING=1/);
  },
);

t.test(
  'the watchdog is reset as soon as the agent is ready',
  { skip: skipUnless('lab', 'perl') },
  async (t) => {
    const { netns, agent } = await makeHost(t);
    const systemd = netns.start(t, ['perl', '-e', RECEIVER]);
    await printed(systemd.output, /listening/);
    netns.start(t, agent, { env: { NOTIFY_SOCKET: '@notify', WATCHDOG_USEC: String(3600e6) } });
    await printed(systemd.output, /WATCHDOG=1/);
    t.match(systemd.output(), /READY=1\nSTATUS=.*\nWATCHDOG=1\n/);
  },
);

t.test(
  'a failed start names cause and remedy; only a wrong configuration exits with 2',
  { skip: skipUnless('lab', 'unshare') },
  async (t) => {
    const { dir, netns, agent } = await makeHost(t);
    const disk = join(dir, 'disk');
    mkdirSync(disk);
    const full = (freeBlocks: number) =>
      `mount -o remount,nr_blocks=${freeBlocks + 1} "$0"; echo >"$0/filler"`;
    const cases = [
      ['mount -o remount,ro "$0"', [], 1, /data directory .* read-only file system: mount it/],
      ['mkdir "$0/a"; mount -o remount,ro "$0"', [], 1, /read-only file system: mount it/],
      [full(0), [], 1, /data directory .* full file system: free some space/],
      [full(1), [], 1, /data directory .* full file system: free some space/],
      ['touch "$0/a"', [], 1, /is not a directory: remove the file/],
      ['mkdir "$0/a"; echo { >"$0/a/agent.json"', [], 1, /is corrupt: restore it/],
      [':', ['--tcp-address', '127.0.0.1:9477'], 1, /9477 is in use by process \d+ .*: stop it/],
      [':', ['--metrics-address', '192.0.2.1:9477'], 1, /does not have the metrics address/],
      [':', ['--gossip-port', 'x'], 2, /--gossip-port/],
    ] as const;
    for (const [prepare, flags, code, stderr] of cases) {
      const script = `mount -t tmpfs disk "$0"; ${prepare}; exec "$@" --data-dir "$0/a"`;
      const result = await netns.run([
        'unshare',
        '-m',
        'sh',
        '-ec',
        script,
        disk,
        ...agent,
        ...flags,
      ]);
      t.match(result, { code, stderr }, String(stderr));
      t.match(result.stderr, /^shoal: [^\n]+\n$/, 'one line');
    }
  },
);

t.test(
  '--replace stops the running agent only for a valid configuration',
  { skip: skipUnless('lab') },
  async (t) => {
    const { dir, netns, socket, agent } = await makeHost(t);
    const old = netns.start(t, [...agent, '--replace']);
    await printed(old.output, /agent started/);
    t.match(await netns.run([...agent, '--replace', '--gossip-port', 'x']), { code: 2 });
    await netns.must(['ip', 'address', 'add', '10.9.0.1/24', 'dev', 'lo']);
    await netns.must(['ip', 'link', 'add', 'wan0', 'type', 'veth', 'peer', 'name', 'wan1']);
    const absent = ['--metrics-address', '192.0.2.1:9477'];
    const file = join(dir, 'config.json');
    const tls = ['cert', 'key', 'ca'].flatMap((name) => [`--tls-${name}`, file]);
    for (const [flags, code, stderr] of [
      [absent, 1, /no such address.*was not replaced/],
      [[...absent, '--validate'], 0, /^warning: .*no such address/],
      [['--ingress-bind', 'eth9', '--validate'], 0, /^warning: ingress-bind matches no .*\n$/],
      [['--ingress-bind', 'eth9,lo', '--validate'], 0, /^$/],
      [['--uplinks', 'wan0,eth9', '--validate'], 0, /^warning: uplinks names eth9, which .*\n$/],
      [['--uplinks', 'wan0,wan1', '--validate'], 0, /^$/],
      [['--log-file', dir, '--validate'], 0, /^warning: log-file .* is a directory/],
      [
        ['--outside-subnet', '10.9.0.0/24', '--validate'],
        0,
        /^warning: outside-subnet .* overlaps/,
      ],
      [['--outside-subnet', '10.8.0.0/24', '--validate'], 0, /^$/],
      [['--socket', file], 1, /is not a socket/],
      [['--log-file', dir], 2, /log.file/],
      [['--tls-address', '127.0.0.1:2376', ...tls], 2, /invalid TLS certificate files/],
    ] as const)
      t.match(await netns.run([...agent, '--replace', ...flags]), { code, stderr }, String(stderr));
    t.notMatch(old.output(), /signal received/);
    const next = netns.start(t, [...agent, '--replace', '--label', 'new=1']);
    await printed(next.output, /agent started/);
    await printed(old.output, /agent stopped/);
    t.match(await new AgentClient(socket).call('GET', '/info'), { Labels: ['new=1'] });
  },
);
