import t from 'tap';
import {
  NAMESPACE_LABEL,
  type ServiceSpec,
  type UpdateStatus,
} from '../../../../src/model/service-model.ts';
import type { TaskId } from '../../../../src/model/swarm-model.ts';
import { classifyError } from '../../../../src/model/task-causes.ts';
import { networkId, networkSpec, statusOf } from '../../support.ts';
import { serviceSpec } from './commands.ts';
import { refusalOf, TestStore } from './test-store.ts';

const HOUR_MS = 3_600_000;
const OVERDUE = {
  symptom: 'starting',
  previous: 'stopped',
  ageMs: 1,
  erringMs: 0,
  lack: '',
  ports: '',
  fix: '',
} as const;
const ENDPOINT = {
  mode: 'vip',
  ports: [{ protocol: 'tcp', targetPort: 80, publishedPort: 8080, publishMode: 'ingress' }],
} as const;
/** A version that ends in 0 publishes no port. */
const specOf = (image: string, more: Partial<ServiceSpec> = {}) =>
  serviceSpec('web', {
    task: { container: { image } },
    ...(!image.endsWith('0') && { endpoint: ENDPOINT }),
    ...more,
  });

/** One replica. The name of a version says what its task does. */
class History extends TestStore {
  tasks: TaskId[] = [];

  constructor() {
    super();
    this.run({
      kind: 'network_create',
      id: networkId(1),
      spec: networkSpec('ingress', { ingress: true, attachable: false }),
    });
  }

  get web() {
    return this.service('web');
  }

  get target() {
    return this.web.previousSpec?.task.container.image;
  }

  play(script: string): this {
    for (const step of script.split(' ')) {
      if (step === 'label') this.update({ ...this.web.spec, labels: { at: `${this.nowMs}` } });
      else if (step === 'forget')
        for (const id of this.tasks.splice(0)) this.run({ kind: 'task_remove', id });
      else if (step === 'continue') this.run({ kind: 'service_continue', id: this.web.id });
      else if (step === 'back') this.#start(this.revert('web').spec.task.container.image);
      else if (step === 'at-once') this.nowMs -= 19_000;
      else if (step === 'stop') this.#start('unused');
      else if (step === 'wait') this.nowMs += 13 * HOUR_MS;
      else if (step === 'completed' || step === 'updating') this.setUpdate('web', step);
      else if (step.startsWith('then-')) this.#start(step.slice(5));
      else {
        if (this.state.serviceByName('web')) this.update(specOf(step));
        else this.create(specOf(step));
        this.#start(step);
      }
      this.nowMs += 10_000;
    }
    return this;
  }

  #start(image: string): void {
    for (const id of this.tasks.slice(-1)) {
      const { outage } = this.task(id).status;
      this.desire(id, 'shutdown');
      this.report(id, 'shutdown', outage ? { outage } : {});
    }
    const kind = image.replace(/\d$/, '');
    if (kind === 'unused') return;
    const id = this.runTask('web', 1, 1, 'starting');
    this.tasks.push(id);
    if (['good', 'crash', 'once'].includes(kind)) this.report(id, 'running');
    if (kind === 'crash' || kind === 'once')
      this.report(id, kind === 'once' ? 'complete' : 'failed');
    if (kind === 'closed') this.report(id, 'running', { outage: 'closed' });
    if (kind !== 'deaf') return;
    this.report(id, 'starting', { overdue: OVERDUE });
    this.run({ kind: 'task_ruling', id, ruling: { decision: 'alone' } });
  }
}

const play = (script: string) => new History().play(script);

t.test('the rollback target is the last version that served', async (t) => {
  for (const [script, target] of [
    ['good1 good2 good3', 'good2'],
    ['good1 good2 label', 'good2'],
    ['good1 good2 back', 'good2'],
    ['good1 once0 good3', 'once0'],
    ['good1 once good3', 'good1'],
    ['good0 closed1 closed2', 'closed1'],
    ['good1 unused good3', 'unused'],
    ['good1 crash good3', 'good1'],
    ['good1 slow good3', 'good1'],
    ['good1 deaf label', 'good1'],
    ['good1 deaf continue', 'good1'],
    ['good1 closed label label', 'good1'],
    ['good1 crash deaf closed slow', 'good1'],
    ['good1 crash label forget label good3', 'good1'],
    ['good1 crash label then-good good3', 'crash'],
    ['good1 crash then-good at-once good3', 'good1'],
    ['good1 crash wait wait wait good3', 'good1'],
    // A version that has served stays the target, although it now fails and its first tasks are gone.
    ['good1 good2 label forget then-crash good3', 'good2'],
    ['good1 good2 completed forget then-crash good3', 'good2'],
    // Some services never open a port that they publish.
    ['closed1 closed2 closed3', 'closed2'],
    ['closed1 crash closed3', 'closed1'],
    ['good1 closed2 wait closed3', 'good1'],
    ['good1 closed2 wait closed3 wait closed4', 'closed3'],
    ['slow1 slow2 slow3', 'slow2'],
  ] as const)
    t.equal(play(script).target, target, script);
});

t.test('a rollback is refused only if its target has failed and never served', async (t) => {
  const refusal = (script: string) => refusalOf(() => play(script).revert('web'));
  for (const script of [
    'crash1 crash2',
    'deaf good',
    'good crash back',
    'good closed back',
    'crash label good',
    'crash then-closed at-once good',
    'good crash then-good at-once back',
  ])
    t.match(refusal(script), /^service web: the previous version has never served/, script);
  for (const script of [
    'slow good',
    'unused good',
    'closed good',
    'crash label',
    'good1 wait forget then-crash good2',
    // The host has failed, and the next task is too young to show whether the version has.
    'crash then-good at-once good',
    'crash label then-good at-once good',
    'crash then-good at-once stop good',
    'crash then-good at-once label forget good',
    'good1 good2 updating label forget then-crash then-good at-once good3',
  ])
    t.equal(refusal(script), undefined, script);
});

t.test('a version that replaces a broken one must serve, if an earlier one did', async (t) => {
  for (const script of ['good crash slow', 'good closed slow', 'good deaf crash slow label'])
    t.equal(play(script).web.standings?.isRepair, true, script);
  for (const script of [
    'good slow',
    'good0 crash slow',
    'closed crash slow',
    'good1 crash good2 slow',
  ])
    t.equal(play(script).web.standings?.isRepair, undefined, script);
});

t.test('"continue anyway" lifts a pause after a timeout, but not after a crash', async (t) => {
  for (const [evidence, state] of [
    ['task: non-zero exit (1)', 'paused'],
    ['not ready after 120 s: port 80 is closed; it listens on no port: see its logs', 'updating'],
  ] as const) {
    const store = play('good crash');
    const { id, specVersion } = store.web;
    const finding = {
      cause: 'task-failed',
      evidence,
      taskCauses: classifyError(evidence),
    } as const;
    const verdict = { state: 'paused', finding } as const;
    store.run({
      kind: 'service_status',
      id,
      specVersion,
      updateStatus: { state: 'paused', message: '', verdict },
    });
    t.equal(store.play('continue').web.updateStatus?.state, state);
  }
});

t.test('a caller who may not run the target does not keep it', async (t) => {
  const store = play('good1 crash');
  const { id, version } = store.web;
  const command = {
    kind: 'service_update',
    id,
    version,
    spec: specOf('good3'),
    authFrom: 'spec',
    dropsPrevious: true,
  } as const;
  store.run(command);
  t.equal(store.target, 'crash');
});

t.test('"continue anyway" lasts for one update', async (t) => {
  const continued = () => play('good1 deaf updating continue');
  const decide = (store: History, status: Partial<UpdateStatus>) => {
    const { id, specVersion } = store.web;
    const kind = status.state === 'rollback_started' ? 'service_rollback' : 'service_status';
    store.run({
      kind,
      id,
      specVersion,
      updateStatus: statusOf('updating', { ...status }),
    });
    return `${store.web.updateStatus?.state} ${store.web.updateStatus?.isUnchecked}`;
  };
  t.strictSame(continued().web.spec, specOf('deaf'));
  t.equal(decide(continued(), { isUnchecked: true }), 'updating true');
  for (const state of ['completed', 'paused', 'rollback_started'] as const) {
    t.equal(decide(continued(), { state, isUnchecked: true }), `${state} undefined`);
    t.equal(decide(continued(), { state }), 'updating true', 'an earlier decision is ignored');
  }
  t.equal(continued().play('label').web.updateStatus?.isUnchecked, true);
  const off = specOf('deaf', { labels: { 'shoal.ready-timeout': 'off' } });
  t.equal(continued().update(off).updateStatus, undefined);
  t.equal(continued().play('good3').web.updateStatus, undefined);
  t.equal(continued().play('back').web.updateStatus?.isUnchecked, undefined);
  t.equal(play('good1 continue').web.updateStatus, undefined, 'nothing waits for a later update');
  t.has(play('deaf continue').web.updateStatus, { isUnchecked: true, replacesNothing: true });
});

t.test(
  'a rollback that returns a service to another stack is recorded in the one that it leaves',
  async (t) => {
    const store = new History();
    store.create(specOf('a', { labels: { [NAMESPACE_LABEL]: 'one' } }));
    store.update(specOf('b', { labels: { [NAMESPACE_LABEL]: 'two' } }));
    store.setUpdate('web', 'rollback_started');
    t.equal(store.state.row('stack', 'two')?.releases.at(-1)?.outcome, 'rolled-back');
  },
);

t.test('an operator can force a refused rollback', async (t) => {
  const store = play('crash1 crash2');
  const { id, version } = store.web;
  const command = {
    kind: 'service_update',
    id,
    version,
    authFrom: 'spec',
    isForced: true,
  } as const;
  t.match(
    refusalOf(() => store.revert('web')),
    /run 'shoal service rollback --force web'/,
  );
  store.run(command);
  t.equal(store.web.spec.task.container.image, 'crash1');
  t.equal(store.web.updateStatus?.state, 'rollback_started');
});
