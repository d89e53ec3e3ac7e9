import t from 'tap';
import { netnsPath } from '../../src/lab/tools.ts';
import { dataProcessOf } from '../chaos/restart/swarm.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { start } from './support/process.ts';

const CLIENT = '10.213.0.200';
const STREAMS = [
  { port: 5201, isLocal: false, flags: ['--reverse'], mode: 'ingress' },
  { port: 5202, isLocal: true, flags: [], mode: 'ingress' },
  { port: 5203, isLocal: true, flags: ['--reverse'], mode: 'host' },
];

for (const driver of ['auto', 'native'] as const)
  t.test(
    `proxied iperf3 streams lose nothing when the data process is replaced (${driver})`,
    { skip: skipUnless('lab', 'native', 'nft', 'docker', 'iperf3'), timeout: 600_000 },
    async (t) => {
      const lab = await TestLab.up(t, { nodes: 1, driver });
      const outside = await lab.addHost(t, `${CLIENT}/16`);
      for (const { port, mode } of STREAMS)
        await lab.dockerMust(
          'node1',
          ...['service', 'create', '--quiet', '--name', `s${port}`],
          ...['--label', 'shoal.connections-max=100'],
          ...['tcp', 'udp'].map(
            (protocol) =>
              `--publish=published=${port},target=5201,mode=${mode},protocol=${protocol}`,
          ),
          ...['--user=root', 'host', 'iperf3', '--server'],
        );
      const clients = STREAMS.map(({ port, isLocal, flags }) =>
        start(t, [
          ...[
            'nsenter',
            `--net=${isLocal ? netnsPath(lab.lab.node('node1').netns) : outside.path}`,
          ],
          ...['iperf3', '--client', isLocal ? '127.0.0.1' : lab.address('node1'), `--port=${port}`],
          ...['--udp', '--bitrate=100k', '--length=100', '--time=60', '--forceflush', ...flags],
        ]),
      );
      await until('all streams run', { timeoutMs: 30_000 }, () =>
        clients.every((one) => one.output().includes('bits/sec')),
      );
      const pids = new Set([await dataProcessOf(lab, 'node1')]);
      for (const threads of ['5', '1']) {
        await lab.lab.replaceAgent('node1', { driver, extraFlags: ['--ingress-threads', threads] });
        pids.add(await dataProcessOf(lab, 'node1'));
      }
      t.equal(pids.size, 3);
      for (const { child, output } of clients)
        t.equal(child.exitCode, null, 'still running', { output: output() });
      for (const client of clients) {
        const { code, stdout, stderr } = await client.finished;
        t.equal(code, 0, stderr);
        t.match(stdout, / 0\/7\d{3} \(0%\) +receiver/, 'all datagrams of 60 s arrive');
      }
    },
  );
