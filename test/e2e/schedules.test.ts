import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { startTestLab } from './support/api-lab.ts';
import { scratch, shoalArgv } from './support/lab.ts';
import { run } from './support/process.ts';

const WAIT_MS = 60_000;

t.test('a scheduled job in a lab', { skip: skipUnless('lab'), timeout: 240_000 }, async (t) => {
  const lab = await startTestLab(t, { nodes: 3, managers: 3 });
  const folder = scratch(t);
  const [log, broken, file] = ['runs', 'broken', 'compose.yml'].map((name) =>
    join(folder, name),
  ) as [string, string, string];
  const socket = lab.nodes[1]!.socket;
  const shoal = (...args: string[]) =>
    run([...shoalArgv, ...args], { env: { SHOAL_SOCKET: socket } });
  const listTasks = (): Promise<unknown> => new AgentClient(socket).call('GET', '/tasks');
  const compose = (schedule: string) => {
    const command = ['sh', '-c', `echo $$TASK >> ${log}; test ! -e ${broken}`];
    const labels = { 'shoal.schedule': schedule, 'shoal.schedule.timezone': 'Asia/Kolkata' };
    const job = { image: 'host', user: 'root', command, environment: { TASK: '{{.Task.ID}}' } };
    const deploy = { mode: 'replicated-job', labels };
    writeFileSync(file, JSON.stringify({ services: { job: { ...job, deploy } } }));
    return file;
  };
  const deploy = (schedule: string) => lab.deploy(compose(schedule), { stack: 'ops' });
  const readRuns = () => (existsSync(log) ? readFileSync(log, 'utf8').trim().split('\n') : []);

  t.match(await shoal('stack', 'deploy', '-c', compose('0 3 31 2 *'), '--wait', 'ops'), {
    code: 1,
    stderr: /shoal.schedule=0 3 31 2 \* is not valid/,
  });
  await t.resolves(deploy('0 3 29 2 *'));
  t.match((await shoal('service', 'ls')).stdout, /NEXT RUN\n.*-02-29 03:00 \+05:30/);
  await t.resolves(deploy('0 4 29 2 *'));
  t.strictSame(await listTasks(), [], 'a deployment starts no run');

  writeFileSync(broken, '');
  t.match(await shoal('service', 'run', 'ops_job'), { code: 1, stderr: /non-zero exit \(1\)/ });
  t.match((await shoal('status', '--all')).stdout, /the last run of ops_job failed/);
  t.equal(readRuns().length, 1, 'a failed task is not repeated');

  await shoal('swarm', 'update', '--task-history-limit', '1000');
  await deploy('* * * * * *');
  await until('it runs twice', WAIT_MS, () => readRuns().length >= 3);
  await lab.inject('kill node1');
  await lab.heal();
  const before = readRuns().length;
  await until('it runs under the next leader', WAIT_MS, () => readRuns().length >= before + 2);
  const runs = readRuns().slice(1);
  const tasks = (await listTasks()) as { ID: string; DueAt: string }[];
  const due = runs.flatMap((id) => tasks.find(({ ID }) => ID === id)?.DueAt ?? []);
  t.equal(new Set(due).size, runs.length, 'each run has a due time of its own');
  t.match((await shoal('service', 'ps', 'ops_job')).stdout, /RUN\n.* \+05:30\n/);
});
