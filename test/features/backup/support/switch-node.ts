/** The node's side of a switch, on real directories. */
import fs, { existsSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import type { Test } from 'tap';
import type { AgentParts } from '../../../../src/agent/swarm/node-feature.ts';
import type { SwitchParts } from '../../../../src/features/backup/restore/manager/switch-over.ts';
import { checkFences, heldFences } from '../../../../src/features/backup/restore/node/fences.ts';
import {
  locateJournal,
  resolveJournal,
} from '../../../../src/features/backup/restore/node/journal.ts';
import { resolveSwitch, runStep } from '../../../../src/features/backup/restore/node/steps.ts';
import { Workspace } from '../../../../src/features/backup/restore/node/workspace.ts';
import type {
  RestoreJob,
  StepRequest,
} from '../../../../src/features/backup/restore/wire/requests.ts';
import { describeUse } from '../../../../src/features/volumes/core/data-use.ts';
import { Marks } from '../../../../src/features/volumes/storage/marks.ts';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.ts';
import { scratch } from '../../../cli/shoal.ts';
import { taskObject } from '../../../support/tasks.ts';

const { signal } = new AbortController();
const MARK = { id: 'x', generation: 2, starts: 1, hasFiles: false };
export const PREVIOUS = {
  full: 'old',
  empty: '',
  missing: undefined,
  bind: 'old',
  isFenced: false,
};
export const RESTORED = { full: 'new', empty: 'new', missing: 'new', bind: 'new', isFenced: false };

export function taskMounting(sources: readonly string[], image = 'host') {
  const mounts = sources.map((source, at) => ({
    type: source.startsWith('/') ? ('bind' as const) : ('volume' as const),
    source,
    target: `/${at}`,
  }));
  return taskObject({ container: { image, mounts } });
}

/** A running task with a bind mount, and with volumes that are full, empty and missing. The backup is staged. */
export async function openNode(t: Test) {
  const config = { dataDir: scratch(t), hostname: 'a' };
  const store = openHostStore(join(config.dataDir, 'host'));
  const bind = join(config.dataDir, 'bind');
  const folderOf = (name: string) => join(config.dataDir, 'host/volumes', name, '_data');
  const fill = (path: string, text: string) => {
    mkdirSync(path, { recursive: true });
    fs.writeFileSync(join(path, 'rows'), text);
  };
  for (const path of [folderOf('full'), bind]) fill(path, 'old');
  await new Marks().write(folderOf('empty'), MARK);
  fs.chmodSync(folderOf('empty'), 0o710);
  const sources = ['full', 'empty', 'missing', bind].map((source, at) => ({
    name: `s${at}`,
    source,
  }));
  const job: RestoreJob = {
    item: 'db.1',
    attempt: '00000001',
    isDrill: false,
    isDump: false,
    access: { repository: '/unused', password: 'unused' },
    dataSnapshot: '',
    bytes: 1,
    runtime: 'host',
    sources,
  };
  const stage = (attempt: string) =>
    new Workspace(store, { ...job, attempt }).stage(async (directory) => {
      for (const { name } of sources) fill(join(directory, name), 'new');
    }, signal);
  await stage(job.attempt);
  const task = taskMounting(sources.map(({ source }) => source));
  const worker = { state: 'running', polls: 0 };
  const status = () => {
    worker.polls++;
    return { state: worker.state };
  };
  const active = { assignments: { tasks: [task] }, tasks: { worker: { status } } };
  const agent = { config, node: { active, requireActive: () => active } } as unknown as AgentParts;
  const step = (name: StepRequest['step'], more: Partial<StepRequest> = {}, abort = signal) =>
    runStep(agent, { ...job, ...more, step: name }, abort);
  const read = (path: string) => {
    if (!existsSync(path)) return undefined;
    return readdirSync(path).length > 0 ? readFileSync(join(path, 'rows'), 'utf8') : '';
  };
  const check = { phase: 'start', use: describeUse(task, {})!, others: [] } as const;
  const parts: SwitchParts = {
    item: job.item,
    isMove: false,
    step,
    async stopUsers() {
      worker.state = 'shutdown';
    },
    changePins: () => new Marks().write(folderOf('empty'), { ...MARK, hasFiles: true }),
  };
  const observe = () => ({
    full: read(folderOf('full')),
    empty: read(folderOf('empty')),
    missing: read(folderOf('missing')),
    bind: read(bind),
    isFenced: checkFences(config, check) !== undefined,
  });
  return {
    dataDir: config.dataDir,
    bind,
    worker,
    parts,
    step,
    stage,
    observe,
    folderOf,
    resolve: (decision: 'commit' | 'abort', attempt = job.attempt) =>
      resolveSwitch(agent, { step: 'resolve', item: job.item, attempt, decision }),
    /** Aborts as an agent would that has only the files. */
    abortAfterCrash() {
      heldFences.clear();
      const journal = locateJournal(config.dataDir, job.item);
      return resolveJournal(journal, job.attempt, 'abort', () => store);
    },
    async checkUnchanged(when: string) {
      await step('discard');
      const { mark } = await new Marks().read({ folder: folderOf('empty'), isForeign: false });
      t.strictSame(
        {
          ...observe(),
          mark,
          mode: statSync(folderOf('empty')).mode & 0o777,
          volumes: (await store.list()).map(({ name }) => name).sort(),
          binds: readdirSync(config.dataDir).filter((name) => name.startsWith('bind')),
        },
        {
          ...PREVIOUS,
          mark: { ...MARK, schema: 1 },
          mode: 0o710,
          volumes: ['empty', 'full'],
          binds: ['bind'],
        },
        when,
      );
    },
  };
}

/** Calls `before` ahead of each file operation of these names, until the returned function is called. */
export function interceptFiles(names: readonly ('rename' | 'mkdir' | 'rm')[], before: () => void) {
  const original = { ...fs.promises };
  for (const name of names)
    Object.assign(fs.promises, {
      async [name](...args: unknown[]) {
        before();
        return Reflect.apply(original[name], undefined, args);
      },
    });
  syncBuiltinESMExports();
  return () => {
    for (const name of names) Object.assign(fs.promises, { [name]: original[name] });
    syncBuiltinESMExports();
  };
}

export const MEMBER = { isDurable: true };

export async function openMember(t: Test) {
  const node = await openNode(t);
  await node.step('fence', MEMBER);
  await node.parts.stopUsers();
  return node;
}

/** Fails every file operation from the given one on, as if the agent had died. Returns whether it got that far. */
export async function dieAt(count: number, work: () => Promise<unknown>): Promise<boolean> {
  let calls = 0;
  const stop = interceptFiles(['rename', 'mkdir', 'rm'], () => {
    if (calls++ >= count) throw new Error('injected');
  });
  await work().catch(() => {});
  stop();
  return calls > count;
}
