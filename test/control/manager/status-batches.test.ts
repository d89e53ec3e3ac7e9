import t from 'tap';
import { StatusBatches, type StatusCommand } from '../../../src/control/manager/status-batches.ts';
import { VirtualTime } from '../../sim/fleet/virtual-time.ts';
import { taskId } from '../store/core/commands.ts';

const report = (message = '', first = 1, length = 1): StatusCommand => ({
  kind: 'task_status',
  reports: Array.from({ length }, (_, i) => ({
    taskId: taskId(first + i),
    status: { state: 'running', atMs: 1, message },
  })),
});
const withoutKnown = (command: StatusCommand) => command;

t.test('the first report goes at once, and the next ones in batches of limited size', async (t) => {
  const sizes: number[] = [];
  const propose = async ({ length }: readonly unknown[]) => sizes.push(length);
  const batches = new StatusBatches({ withoutKnown, propose });
  const small = Array.from({ length: 301 }, () => batches.add(report()));
  t.strictSame(sizes, [1]);
  const large = Array.from({ length: 2 }, () => batches.add(report('x'.repeat(70_000))));
  await Promise.all([...small, ...large]);
  t.strictSame(sizes, [1, 256, 44, 1, 1]);
});

t.test('each node of a batch learns that it has failed', async (t) => {
  const propose = () => Promise.reject(new Error('no leader'));
  const batches = new StatusBatches({ withoutKnown, propose });
  const outcomes = await Promise.allSettled([1, 2, 3].map(() => batches.add(report())));
  t.ok(outcomes.every(({ status }) => status === 'rejected'));
});

t.test('the reports of a site are paced, and their repetitions take no time', async (t) => {
  const time = new VirtualTime();
  const known = new Set<string>();
  let [proposed, answered] = [0, 0];
  const batches = new StatusBatches({
    withoutKnown: (command) => ({
      ...command,
      reports: command.reports.filter((one) => !known.has(one.taskId)),
    }),
    propose: async (commands) => {
      for (const one of commands.flatMap(({ reports }) => reports)) known.add(one.taskId);
      proposed += commands.flatMap(({ reports }) => reports).length;
    },
  });
  for (let i = 0; i < 400; i++)
    void batches.add(report('', 25 * (i % 200), 25)).then(() => answered++);
  await time.run(2_000);
  const early = proposed;
  await time.run(3_900);
  time.close();
  t.ok(early >= 1_950 && early <= 2_050, `${early} reports after 2 s`);
  t.same([proposed, answered], [5_000, 400]);
});
