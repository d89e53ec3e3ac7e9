/** Every command that asks all nodes prints what it has, names a node that is missing, and fails. */
import { join } from 'node:path';
import t from 'tap';
import { makeTempDir } from '../support/cleanup/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';

t.test('partial results', { skip: skipUnless('lab'), timeout: 240_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  const shoal = (line: string) => lab.shoal('node1', ...line.split(' '));
  const dir = makeTempDir('shoal-partial-');
  t.match(await shoal('service create --name web --mode global host shoal hello'), { code: 0 });
  let reports = 0;
  const runAll = () => {
    const commands = {
      'volume ls': /^NAME/,
      'volume ls --json': /^\[/,
      flows: /^SOURCE/,
      'flows --json': /"scope": "swarm"/,
      'policy suggest': /^# /,
      'fault ls': /^ID/,
      'fault ls --json': /"faults"/,
      'top nodes --interval 1s': /node1/,
      [`report --out ${join(dir, `${reports++}.tar.gz`)}`]: /^Wrote/,
      'service logs web': /node1/,
    };
    return Promise.all(
      Object.entries(commands).map(async ([line, stdout]) => ({
        line,
        stdout,
        result: await shoal(line),
      })),
    );
  };
  await until('all results are complete', 60_000, async () =>
    (await runAll()).every(({ result }) => result.code === 0),
  );

  await lab.lab.stopAgent('node2', 'SIGKILL');
  for (const { line, stdout, result } of await runAll())
    t.match(result, { code: 1, stdout, stderr: /^shoal: .*incomplete.*node2/m }, line);
  t.match(await shoal('volume ls --node node1'), { code: 0, stderr: /^$/ });
});
