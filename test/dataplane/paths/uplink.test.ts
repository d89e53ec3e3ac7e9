/** What the checks show about one uplink: its replies, its queue, its hold-down and its loss. */
import t from 'tap';
import { Uplink } from '../../../src/dataplane/paths/core/uplink.ts';
import { LossTrials } from '../../../src/dataplane/paths/core/uplink-loss.ts';

let lastId = 0;

function send(uplink: Uplink, atMs: number): number {
  uplink.onSent(++lastId, 'peer', atMs);
  return lastId;
}

const roundTrip = (uplink: Uplink, atMs: number, rttMs = 0) =>
  uplink.onReply(send(uplink, atMs), 'peer', atMs + rttMs);

/** Adds this many checks to the loss window, of which the first `lost` get no reply. */
function measure(uplink: Uplink, checks: number, lost: number, atMs = 0): Uplink {
  for (let i = 0; i < checks; i++) {
    uplink.loss.onSent(++lastId, atMs);
    if (i >= lost) uplink.loss.onReply(lastId, atMs);
  }
  return uplink;
}

t.test('a reply counts once, and only from the peer that was asked', async (t) => {
  const uplink = new Uplink('eth0');
  const id = send(uplink, 100);
  t.notOk(uplink.onReply(id, 'another peer', 110));
  t.notOk(uplink.onReply(id + 1, 'peer', 110));
  t.strictSame([uplink.state, uplink.witness, uplink.silenceMs(150)], ['unknown', undefined, 50]);
  t.ok(uplink.onReply(id, 'peer', 120));
  t.strictSame([uplink.state, uplink.witness, uplink.silenceMs(150)], ['working', 'peer', 0]);
  t.notOk(uplink.onReply(id, 'peer', 130));
});

t.test('only the last 128 checks since a reset can be answered', async (t) => {
  const uplink = new Uplink('eth0');
  const ids = Array.from({ length: 129 }, (_, i) => send(uplink, i));
  t.notOk(uplink.onReply(ids[0]!, 'peer', 200));
  t.ok(uplink.onReply(ids[1]!, 'peer', 200));
  uplink.isLossy = true;
  uplink.reset();
  t.notOk(uplink.onReply(ids[2]!, 'peer', 200));
  t.strictSame([uplink.state, uplink.isLossy, uplink.loss.checks], ['unknown', false, 0]);
});

t.test('a full queue is allowed for during 30 s, and its drops are not loss', async (t) => {
  const uplink = new Uplink('eth0');
  const delayAfter = (atMs: number, ...rtts: number[]) => {
    for (const rttMs of rtts) roundTrip(uplink, atMs - rttMs, rttMs);
    return uplink.delayMs;
  };
  t.equal(delayAfter(1000, 50, 50), 50);
  t.equal(delayAfter(4000, 2000, 50), 50, 'one stall is no queue');
  t.equal(delayAfter(5000, 350, 350), 350);
  t.equal(delayAfter(6000, 500, 500), 1500);
  const { checks } = uplink.loss;
  t.equal(delayAfter(7000, 400, 400), 1500, 'the longest round trip counts');
  t.equal(delayAfter(8000, 500, 500), 1500);
  t.equal(delayAfter(38_000, 50, 50), 1500);
  t.equal(uplink.loss.checks, checks);
  t.equal(delayAfter(38_001, 50), 50);
});

t.test('the hold-down doubles with each failure, until it is forgiven or forgotten', async (t) => {
  const uplink = new Uplink('eth0');
  const holdSeconds = () => {
    uplink.reset();
    let seconds = 0;
    for (roundTrip(uplink, 0); !uplink.isStable && seconds < 1000;)
      roundTrip(uplink, 1000 * ++seconds);
    return seconds;
  };
  const afterFailure = (atMs: number) => {
    uplink.holdDown(atMs);
    return holdSeconds();
  };
  t.strictSame([1, 2, 3, 4, 5, 6, 7].map(afterFailure), [20, 40, 80, 160, 320, 640, 640]);
  uplink.forgive(8);
  t.equal(holdSeconds(), 640);
  uplink.forgive(7);
  t.equal(holdSeconds(), 20);
  t.strictSame([10, 1_800_009, 3_600_009].map(afterFailure), [20, 40, 20]);
});

t.test('more than three misses restart the hold-down', async (t) => {
  for (const [misses, isStable] of [
    [3, true],
    [4, false],
  ] as const) {
    const uplink = new Uplink('eth0');
    uplink.waiveHoldDown();
    roundTrip(uplink, 0);
    for (let i = 1; i < misses; i++) send(uplink, i);
    t.notOk(uplink.isStable, 'a check is outstanding');
    roundTrip(uplink, 10);
    t.equal(uplink.isStable, isStable);
  }
});

t.test('a check is lost only once a later one has been answered', async (t) => {
  const { loss } = new Uplink('eth0');
  for (const id of [1, 2, 3]) loss.onSent(id, id);
  t.strictSame([loss.checks, loss.lost], [0, 0]);
  loss.onReply(2, 2);
  t.strictSame([loss.checks, loss.lost], [2, 1]);
  loss.onReply(1, 1);
  t.strictSame([loss.checks, loss.lost], [2, 0]);
  loss.onSent(4, 600_002);
  loss.onReply(4, 600_002);
  t.strictSame([loss.checks, loss.lost], [2, 1], 'checks expire after ten minutes');
});

t.test('loss is high from 12 of 50 checks, and low up to 4 of at least 25', async (t) => {
  for (const [checks, lost, expected] of [
    [50, 12, [true, false]],
    [51, 12, [false, false]],
    [50, 5, [false, false]],
    [25, 4, [false, true]],
    [24, 0, [false, false]],
  ] as const) {
    const { loss } = measure(new Uplink('eth0'), checks, lost);
    t.strictSame([loss.isHigh, loss.isLow], expected, `${lost} of ${checks}`);
  }
});

function startTrial() {
  const [active, rival] = [
    measure(new Uplink('eth0'), 50, 20),
    measure(new Uplink('wwan0'), 50, 0),
  ];
  active.witness = 'peer';
  const trials = new LossTrials<Uplink>();
  const step = (nowMs: number) => trials.step(active, [rival], nowMs);
  step(0);
  return { active, rival, trials, step };
}

t.test('a standby wins a trial with a fifth of the loss, if that loss lasts', async (t) => {
  type Change = (trial: ReturnType<typeof startTrial>) => unknown;
  const cases: [string, lost: number, atMs: number, Change, boolean][] = [
    ['better', 4, 29_999, () => {}, true],
    ['not clearly better', 5, 1, () => {}, false],
    ['too late', 0, 30_000, () => {}, false],
    ['the loss has ended', 0, 1, ({ active }) => measure(active, 50, 0), false],
    ['it has failed', 0, 1, ({ rival }) => Object.assign(rival, { failedMs: 1 }), false],
    [
      'a switch',
      0,
      1,
      ({ trials, rival }) =>
        t.equal(trials.step(measure(new Uplink('x'), 50, 20), [rival], 1), undefined),
      false,
    ],
  ];
  for (const [name, lost, atMs, change, wins] of cases) {
    const trial = startTrial();
    const { rival, trials, step } = trial;
    t.strictSame([trials.isTesting(rival), rival.witness, rival.loss.checks], [true, 'peer', 0]);
    measure(rival, 50, lost);
    change(trial);
    t.strictSame([step(atMs), trials.isTesting(rival)], [wins ? rival : undefined, false], name);
  }
});

t.test('the pause after a trial that fails doubles up to an hour', async (t) => {
  const { rival, trials, step } = startTrial();
  let nowMs = 0;
  const pauseMinutesAfter = (lost: number, idleMs = 0) => {
    nowMs += idleMs;
    measure(rival, 50, lost);
    step(nowMs);
    let minutes = 0;
    for (; !trials.isTesting(rival) && minutes < 100; minutes++) {
      nowMs += 60_000;
      step(nowMs);
    }
    return minutes;
  };
  t.strictSame(
    [9, 9, 9, 9, 9, 9, 9, 9, 0, 9].map((lost) => pauseMinutesAfter(lost)),
    [1, 2, 4, 8, 16, 32, 60, 60, 1, 2],
  );
  t.equal(pauseMinutesAfter(9, 3_600_001), 1, 'it is forgotten after an hour');
});
