import t from 'tap';
import { NO_BACKEND } from '../../../../src/dataplane/services/balance/backend-set.ts';
import { balancerOf, client, entry } from './support.ts';

const NOW_MS = 1500;

/** The backend `sick` is on probation, and has one flow from before its ejection. It is chosen whenever it may be. */
function onProbation() {
  const outlier = { failures: 1, ejectionMs: 1000, ceiling: 0.5, slowFactor: 0 };
  const backends = [entry('sick', 'ready', true), entry('well')];
  const balancer = balancerOf({ outlier, preferLocal: true }, backends);
  const older = balancer.choose(client(1), 0, 0);
  balancer.failed(balancer.findTicket('sick'), 0);
  const open = (...tried: number[]) => balancer.choose(client(1), 0, NOW_MS, tried);
  return { balancer, older, open };
}

for (const report of ['ended', 'succeeded', 'timedOut'] as const)
  t.test(`${report} concludes a trial only if it is about the trial flow`, async (t) => {
    const { balancer, older, open } = onProbation();
    const trial = open();
    balancer[report](older, NOW_MS);
    t.equal(balancer.keyOf(open()), 'well');
    balancer[report](trial, NOW_MS);
    t.equal(balancer.keyOf(open()), 'sick');
  });

t.test('a backend is readmitted although each trial flow ends during the next', async (t) => {
  const { balancer, older, open } = onProbation();
  let previous = older;
  for (let i = 0; i < 3; i++) {
    t.ok(balancer.isEjected('sick'));
    const trial = open();
    balancer.ended(previous);
    balancer.succeeded(trial, NOW_MS);
    previous = trial;
  }
  t.notOk(balancer.isEjected('sick'));
});

t.test('flows that are adopted during a trial share it', async (t) => {
  const { balancer } = onProbation();
  for (const responder of [0, 1, 0]) {
    const flows = [balancer.resume('sick'), balancer.resume('sick')];
    balancer.succeeded(flows[responder] as number, NOW_MS);
  }
  t.notOk(balancer.isEjected('sick'));
});

t.test('a retry skips the backend of a failed trial', async (t) => {
  const { balancer, open } = onProbation();
  const trial = open();
  balancer.failed(trial, NOW_MS);
  balancer.ended(trial);
  t.equal(open(trial, open(trial)), NO_BACKEND);
});

t.test('trials continue when their numbers wrap around', async (t) => {
  const { balancer, older, open } = onProbation();
  const rounds = new Set<string>();
  for (let i = 0; i < 300; i++) {
    const trial = open();
    balancer.succeeded(older, NOW_MS);
    rounds.add(`${balancer.keyOf(trial)} ${balancer.keyOf(open())}`);
    balancer.ended(trial);
  }
  t.strictSame([...rounds], ['sick well']);
});
