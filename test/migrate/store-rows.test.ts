import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { reopenVault } from '../../src/control/manager/manager-disk.ts';
import { decodeImage, type TableName } from '../../src/control/store/index.ts';
import { LAST_LEVEL } from '../../src/migrate/frozen-store.ts';
import { MigratingStore } from '../../src/migrate/store.ts';
import { convertRow } from '../../src/migrate/store-rows.ts';
import { convertOldSnapshot } from '../../src/migrate/store-snapshot.ts';
import { convertUpdateStatus } from '../../src/migrate/update-verdicts.ts';
import type { UpdateState } from '../../src/model/service-model.ts';
import { temporaryFolder } from '../api/harness.ts';
import { encodeCommand, readLogs } from '../compatibility/golden-log.ts';
import { findService, replayStore } from '../compatibility/stored/replay.ts';
import { nodeOf, taskOf } from '../control/orchestrate/objects.ts';
import { buildService, JOB } from '../control/orchestrate/sketches.ts';
import { bytesOf } from '../control/store/core/local-store.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { listFlaws } from './row-flaws.ts';

const FAILED = 'due to failure or early termination of task t1';
const verdictOf = (state: UpdateState, message: string) =>
  convertUpdateStatus({ state, message }, 'web').verdict;

t.test('an update without a verdict gets the one that its message states', async (t) => {
  const agentDown = { state: 'held', finding: { cause: 'agent-down' } };
  const taskFailed = { cause: 'task-failed', task: 't1' };
  const cases: readonly (readonly [UpdateState, string, object])[] = [
    ['updating', 'update in progress', { state: 'progressing', isRollback: undefined }],
    ['completed', 'update completed', { state: 'completed', finding: undefined }],
    ['rollback_completed', 'rollback completed', { state: 'completed', isRollback: true }],
    ['paused', `update paused ${FAILED}`, { state: 'paused', finding: taskFailed }],
    [
      'rollback_paused',
      `rollback paused ${FAILED}`,
      { state: 'paused', isRollback: true, finding: taskFailed },
    ],
    [
      'rollback_started',
      `update rolled back ${FAILED}`,
      { state: 'progressing', rolledBackFor: taskFailed },
    ],
    [
      'rollback_started',
      'manually requested rollback',
      { isRollback: true, rolledBackFor: undefined },
    ],
    [
      'rollback_started',
      'update rolled back: 90% of the requests were answered with 5xx while its tasks ran, and 0% before',
      { rolledBackFor: { cause: 'server-errors' } },
    ],
    [
      'updating',
      'update held: requests fail with 5xx, and the versions are being compared; wait',
      { state: 'held', finding: { evidence: 'the versions are being compared' }, remedy: 'wait' },
    ],
    ['updating', 'update waiting for the agent on a, b, which is not responding', agentDown],
    [
      'paused',
      'update paused: the agent on a is not responding, so clients there could not reach new tasks; restart that agent and the update resumes, or set the service label shoal.ready-timeout=off to update without it',
      agentDown,
    ],
    [
      'paused',
      'the spec before cannot be used any more: secret not found: key',
      { finding: { cause: 'rollback-refused' }, steps: ['redeploy'] },
    ],
  ];
  for (const [state, message, expected] of cases)
    t.hasStrict(verdictOf(state, message), expected, message);
  t.match(verdictOf('paused', 'unknown words').remedy, /'shoal service rollback web'/);
});

t.test('a stored verdict stays, and a pause gets the remedy that it lacks', async (t) => {
  const own = {
    state: 'paused',
    message: `update paused ${FAILED}`,
    verdict: { state: 'completed' },
  } as const;
  t.equal(convertUpdateStatus(own, 'web'), own);
  const finding = { cause: 'rollback-refused', evidence: 'why' } as const;
  const { verdict } = convertUpdateStatus({ ...own, verdict: { state: 'paused', finding } }, 'web');
  t.match(verdict, { finding, remedy: /^deploy a version that works/ });
});

t.test('an error without causes gets those that its text names', async (t) => {
  const task = taskOf('t');
  const causesOf = (status: object) =>
    convertRow('task', { ...task, status: { ...task.status, ...status } }).status.causes;
  for (const [error, causes] of [
    ['task: non-zero exit (1)', ['exit']],
    ['task: non-zero exit (137): unhealthy container', ['unhealthy', 'exit']],
    ['not ready after 120 s: port 80 is closed; it listens on no port: see its logs', ['notReady']],
    ['no suitable node (insufficient resources on 2 nodes)', ['noNode', 'obstacle:resources']],
    ['no available IPv4 address is left on network net', ['noAddress']],
    ['the task was stopped: its host was shut down', ['hostShutDown']],
    ['waits for its data on node a, which is down', ['dataNodeDown']],
    ['unknown words', []],
  ] as const)
    t.strictSame(causesOf({ error }), causes, error);
  t.strictSame(causesOf({ error: 'task: non-zero exit (1)', causes: ['lost'] }), ['lost']);
  t.equal(causesOf({}), undefined);
});

t.test('a schedule without recorded runs repeats none since its creation', async (t) => {
  const spansOf = (schedule: object) => {
    const row = buildService({ schedule: { handledMs: 9, ...schedule }, mode: JOB.mode });
    return convertRow('service', { ...row, createdAtMs: 5 }).job?.schedule?.ranSpans;
  };
  t.strictSame(spansOf({ ranSpans: undefined }), [[5, 9]]);
  t.strictSame(spansOf({ ranSpans: undefined, handledMs: 3 }), [[3, 3]], 'a clock went back');
  t.strictSame(spansOf({ ranSpans: [] }), []);
});

t.test('a node that is down has left if its message says so', async (t) => {
  const stateMessage = 'the node left the swarm';
  const hasLeft = (more: object) => convertRow('node', { ...nodeOf('a'), ...more }).hasLeft;
  t.equal(hasLeft({ state: 'down', stateMessage }), true);
  t.equal(hasLeft({ state: 'down', stateMessage: 'heartbeat failure' }), false);
  t.equal(hasLeft({ state: 'down', stateMessage, hasLeft: false }), false);
  t.equal(hasLeft({ state: 'ready', stateMessage }), undefined);
});

t.test("the golden logs' rows get today's form, and keep their versions and specs", async (t) => {
  const converted = new Set<string>();
  const essenceOf = (row: unknown) => {
    const { version, spec, specVersion, previousSpec, desiredState } = row as Record<
      string,
      unknown
    >;
    const essence = { version, spec, specVersion, previousSpec, desiredState };
    // `old-privileges.test.ts` covers the user that host tasks get.
    return JSON.stringify(essence, (key, value) =>
      key === 'user' && value === 'root' ? undefined : value,
    );
  };
  for (let level = 1; level <= LAST_LEVEL; level++)
    for (const { steps } of readLogs(level)) {
      const store = new MigratingStore({ onFatal: t.error });
      for (const [at, { command }] of steps.entries())
        store.apply({ index: at + 1, term: 1, data: encodeCommand('', command) });
      const stored = bytesOf(store);
      const changed = Object.entries(decodeImage(stored).state.rows).flatMap(([table, rows]) =>
        rows.flatMap(([key, row]) => {
          const after = convertRow(table as TableName, row);
          if (after !== row) converted.add(table);
          return essenceOf(after) === essenceOf(row) ? [] : `${table} ${key}`;
        }),
      );
      t.strictSame(
        [...changed, ...listFlaws(convertOldSnapshot(stored).state)],
        [],
        `level ${level}`,
      );
    }
  t.ok(converted.isSupersetOf(new Set(['cluster', 'node', 'service'])), `${[...converted]}`);
});

for (const release of ['0.1', '0.2', '0.5', '0.6', '0.7', '0.8', '0.9'])
  t.test(
    `the rows that ${release} stored get today's form`,
    { skip: skipUnless('tar') },
    async (t) => {
      const dataDir = temporaryFolder(t);
      execFileSync('tar', ['-xzf', `test/compatibility/data-${release}.tar.gz`, '-C', dataDir]);
      const keys = await reopenVault(dataDir);
      if (release === '0.8') keys.unlock(readFileSync(join(dataDir, 'unlock-key'), 'utf8').trim());
      const { replayed } = await replayStore(dataDir, keys);
      t.strictSame(listFlaws(replayed.snapshot()), []);
      t.equal(findService(replayed, 'web')?.updateStatus?.verdict.state, 'completed');
    },
  );
