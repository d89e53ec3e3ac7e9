import t from 'tap';
import { type NodeName, PROBE_EVERY_MS, type ServiceName, type Store } from '../names.ts';
import { type Claim, type Disturbance, Observations, type Release } from '../observations.ts';
import { checkCanary } from './canary.ts';
import { checkQuorum, checkWriters } from './data.ts';
import { checkInvariants } from './index.ts';
import { checkMetered, checkNeighbours } from './neighbours.ts';
import { checkService } from './service.ts';
import { checkKeys, checkTogether, checkWritable } from './stores.ts';
import { checkTruth } from './truth.ts';

/** Builds observations. All times are in seconds. */
class Story {
  readonly seen = new Observations();

  /**
   * Each phase is `SECONDS:RESULT`. A result is `-` for a failure, or `INSTANCE[@NODE][/WRITERS]`, where the first two
   * characters of the instance are its version, and each writer is one letter.
   */
  client(service: ServiceName, via: NodeName, phases: string): this {
    let fromMs = 0;
    for (const phase of phases.split(' ')) {
      const [, seconds, instance = '', node = via, writers = ''] =
        /^([\d.]+):([\w-]+)(?:@(\w+))?(?:\/(\w+))?$/.exec(phase) ?? [];
      const version = instance.slice(0, 2);
      const answer = { version, instance, node: node as NodeName, writers: [...writers] };
      const result = instance === '-' ? { error: 'refused' } : { answer };
      for (const endMs = fromMs + Number(seconds) * 1000; fromMs < endMs; fromMs += PROBE_EVERY_MS)
        this.seen.requests.push({ service, via, fromMs, untilMs: fromMs + 5, ...result });
    }
    return this;
  }

  /** The request that begins at `from` ends at `until`. */
  slow(from: number, until: number): this {
    const { requests } = this.seen;
    const index = requests.findIndex(({ fromMs }) => fromMs === from * 1000);
    requests[index] = { ...requests[index]!, untilMs: until * 1000 };
    return this;
  }

  release(service: ServiceName, fields: Partial<Release> = {}): this {
    const defaults = { version: 'v1', atMs: 5_000, brokenAt: [], action: 'rollback' } as const;
    this.seen.releases.push({ service, ...defaults, ...fields });
    return this;
  }

  fault(kind: Disturbance['kind'], node: NodeName, from: number, until = from): this {
    this.seen.disturbances.push({ kind, node, fromMs: from * 1000, untilMs: until * 1000 });
    return this;
  }

  /** Each phase is `SECONDS:+`, or `SECONDS:-` for failures. */
  visits(from: NodeName, phases: string): this {
    const results = phases
      .split(' ')
      .flatMap((phase) => Array(Number.parseInt(phase, 10)).fill(phase.at(-1)));
    for (const [at, result] of results.entries()) {
      const period = { fromMs: at * 1000, untilMs: at * 1000 + 5 };
      this.seen.visits.push({ from, ...period, ...(result === '-' && { error: 'timeout' }) });
    }
    return this;
  }

  /** The readings are 10 s apart. */
  meter(packets: readonly number[], bytes: readonly number[] = []): this {
    for (const [i, markedPackets] of packets.entries())
      this.seen.meter.push({ atMs: i * 10_000, markedPackets, tunnelBytes: bytes[i] ?? 0 });
    return this;
  }

  withoutLan(from: number, until: number): this {
    const period = { fromMs: from * 1000, untilMs: until * 1000 };
    this.seen.disturbances.push({ kind: 'power', node: 'berlin1', lacksLan: true, ...period });
    return this;
  }

  writes(from: number, until: number, store: Store = 'etcd'): this {
    for (let at = from; at < until; at++)
      this.seen.writes.push({ store, key: `${at}`, atMs: at * 1000 });
    return this;
  }

  /** The store is read at this time, and has the keys of these ranges, each without its end. */
  read(store: Store, at: number, ...ranges: (readonly [number, number])[]): this {
    const keys = ranges.flatMap(([from, until]) =>
      Array.from({ length: until - from }, (_, index) => `${from + index}`),
    );
    this.seen.readings.push({ store, atMs: at * 1000, keys: new Set(keys) });
    return this;
  }

  /** The backup takes from second 5 to second 9, and the restore from second 10 to second 30. */
  restore(store: Store): this {
    this.seen.backups.push({ fromMs: 5_000, untilMs: 9_000 });
    this.seen.restores.push({ store, backupMs: 5_000, fromMs: 10_000, untilMs: 30_000 });
    return this;
  }

  /** All failures so far become timeouts. */
  timeOut(): this {
    for (const request of this.seen.requests)
      if (request.error) Object.assign(request, { error: 'timeout' });
    return this;
  }

  /** The report is made from second 20 to second 22. */
  claim(fields: Partial<Claim>): this {
    const defaults = { source: 'status', service: 'till', exceptions: [] } as const;
    this.seen.claims.push({ ...defaults, fromMs: 20_000, untilMs: 22_000, ...fields });
    return this;
  }
}

type Case = readonly [name: string, story: Story, finding?: RegExp];

function runCases(title: string, check: typeof checkInvariants, cases: readonly Case[]): void {
  t.test(title, async (t) => {
    for (const [name, { seen }, finding] of cases) {
      const texts = check(seen).map(({ text }) => text);
      t.equal(texts.length, finding ? 1 : 0, `${finding ? 'rejects' : 'accepts'} ${name}`, {
        texts,
      });
      if (finding) t.match(texts[0], finding);
    }
  });
}

const story = () => new Story();
const paris = (phases: string, service: ServiceName = 'till') =>
  story().client(service, 'paris1', phases);

const BROKEN_CANARY = { canary: 'berlin', brokenAt: ['berlin', 'paris'] } as const;

runCases('only the clients of the canary notice a broken release', checkCanary, [
  [
    'errors at the canary',
    paris('60:v0')
      .client('till', 'berlin1', '10:v0 3:- 9:v1 9:- 9:v0b')
      .release('till', BROKEN_CANARY),
  ],
  [
    'one error elsewhere',
    paris('20:v0 0.5:- 20:v0').release('till', BROKEN_CANARY),
    /till on paris1 failed at 00:00:20/,
  ],
  [
    'an error of another service',
    paris('20:v0 1:- 20:v0', 'kiosk').release('till', BROKEN_CANARY),
    /kiosk on paris1 failed/,
  ],
  [
    'the version elsewhere',
    paris('20:v0 20:v1').release('till', BROKEN_CANARY),
    /on paris1 got that version/,
  ],
  [
    'the version after a later release',
    paris('40:v0 20:v1')
      .release('till', BROKEN_CANARY)
      .release('till', { version: 'v2', atMs: 30_000 }),
    /got that version/,
  ],
  [
    'the restart of a later release',
    paris('40:v0 3:- 20:v2')
      .release('till', BROKEN_CANARY)
      .release('till', { version: 'v2', atMs: 30_000 }),
  ],
  [
    'a power failure elsewhere',
    paris('20:v0 9:- 20:v0b').release('till', BROKEN_CANARY).fault('power', 'paris1', 19, 25),
  ],
  [
    'a release that works at the canary',
    paris('20:v0 9:- 20:v0b').release('till', { canary: 'berlin', brokenAt: ['paris'] }),
  ],
]);

runCases('a site is served except during a requested restart', checkService, [
  ['a site that is served while it is cut off', paris('60:v0').fault('link', 'paris1', 5, 50)],
  [
    'one failure while it is cut off',
    paris('10:v0 0.5:- 10:v0').fault('link', 'paris1', 5, 50),
    /^till on paris1 failed from 00:00:10.0 for 0.0 s \(refused\): no restart was requested/,
  ],
  ['a short restart', paris('10:v0 5:- 10:v1').release('till')],
  [
    'a late crash',
    paris('10:v0 5:- 20:v1 9:- 2:v1b 9:- 9:v0b').release('till', {
      brokenAt: ['paris'],
      crashesLate: true,
    }),
  ],
  ['a late restart', paris('500:v0 5:- 10:v1').release('till')],
  ['a restart that waits for a download', paris('10:v0 22:- 10:v1').release('till'), /10 s/],
  ['a restart that never ends', paris('10:v0 60:-').release('till'), /10 s/],
  ['restarts that add up', paris('10:v0 9:- 5:v0b 9:- 5:v1').release('till'), /10 s/],
  ['a second restart', paris('10:v0 2:- 5:v1a 2:- 5:v1b').release('till'), /already ran v1/],
  ['an outage before the release', paris('1:v0 2:- 10:v1').release('till'), /no restart/],
  ["an outage in another service's release", paris('10:v0 2:- 9:v1').release('menu'), /no restart/],
  ['an outage without a restart', paris('10:v0 2:- 10:v0').release('till'), /did not restart/],
  ['a gap in a start-first update', paris('10:v0 1:- 9:v1', 'kiosk').release('kiosk'), /another/],
  [
    'a gap beside a second replica',
    story().client('menu', 'berlin1', '10:v0 1:- 9:v1').release('menu'),
    /another task/,
  ],
  [
    'that gap while the second replica has no power',
    story()
      .client('menu', 'berlin1', '20:v0 3:- 9:v1')
      .release('menu')
      .fault('power', 'berlin2', 1, 60),
  ],
  [
    'a longer restart if the agent was killed',
    paris('10:v0 22:- 10:v1').release('till').fault('agent', 'paris1', 11),
  ],
  [
    'an outage from a killed agent',
    paris('10:v0 2:- 9:v0').fault('agent', 'paris1', 9),
    /no restart/,
  ],
]);

const stock = (phases: string) => story().client('stock', 'berlin2', phases);

runCases('only a fault at the site itself explains an outage', checkService, [
  ['a node without power', paris('10:v0 80:- 9:v0b').fault('power', 'paris1', 10, 70)],
  [
    'a failure before the first answer has arrived',
    paris('10:v0 11:- 0.5:v0b 0.5:- 9:v0b').fault('power', 'paris1', 10, 20).slow(21, 22),
  ],
  [
    'a failure after a later request has overtaken the first',
    paris('10:v0 11:- 1:v0b 0.5:- 9:v0b').fault('power', 'paris1', 10, 20).slow(21, 23),
    /no restart/,
  ],
  ['a node that stays down', paris('10:v0 200:-').fault('power', 'paris1', 10, 70), /00:01:40/],
  [
    'a second outage after the boot',
    paris('10:v0 15:- 2:v0b 5:- 9:v0c').fault('power', 'paris1', 10, 20),
    /00:00:27/,
  ],
  ['killed tasks', paris('10:v0 6:- 9:v0b').fault('tasks', 'paris1', 10)],
  ["a manager's power cut", paris('10:v0 2:- 9:v0').fault('power', 'cloud2', 9, 30), /no restart/],
  [
    "the loss of a single replica's node",
    stock('10:v0@berlin1 60:- 9:v0b@berlin1').fault('power', 'berlin1', 10, 60),
  ],
  [
    'the loss of its neighbour',
    stock('10:v0 60:- 9:v0').fault('power', 'berlin1', 10, 60),
    /00:00:20/,
  ],
  [
    'the time to detect a lost replica',
    story().client('menu', 'berlin2', '10:v0 3:- 60:v0').fault('power', 'berlin1', 10, 60),
  ],
]);

const BROKEN = { brokenAt: ['berlin', 'paris'] } as const;
const PAUSED = { ...BROKEN, action: 'pause' } as const;
const twoDown = () =>
  paris('10:v0 90:-').client('till', 'berlin1', '40:v0 60:-').release('till', PAUSED);

runCases('the failure action limits a broken release', checkService, [
  ['a restart and its rollback', paris('10:v0 15:- 9:v0b').release('till', BROKEN)],
  ['a rollback that does not come', paris('10:v0 25:- 9:v0b').release('till', BROKEN), /20 s/],
  ['one replica that a pause leaves down', paris('10:v0 90:-').release('till', PAUSED)],
  [
    'a replica where the release works',
    paris('10:v0 90:-').release('till', { ...PAUSED, brokenAt: ['berlin'] }),
    /paris1/,
  ],
  ['a pause that spreads', twoDown(), /berlin1/],
  ['a second failure while the first cannot be known', twoDown().fault('link', 'paris1', 10, 50)],
  ['a second failure after the link is back', twoDown().fault('link', 'paris1', 10, 20), /berlin1/],
  [
    'a reboot that spreads it to the last replica behind a port',
    story()
      .client('menu', 'berlin2', '10:v0@berlin1 60:-')
      .release('menu', PAUSED)
      .fault('power', 'berlin1', 10, 13),
    /another task/,
  ],
  ['a reboot that spreads it', twoDown().fault('power', 'berlin1', 15, 18), /berlin1/],
]);

const members = (first: string, second: string) =>
  story().client('etcd', 'cloud1', first).client('etcd', 'cloud2', second);
const allDown = () => members('12:v0 3:- 25:v0b', '12:v0 3:- 25:v0c');

runCases('etcd keeps its quorum', checkQuorum, [
  ['members that restart in turn', members('5:v0 3:- 22:v1', '12:v0 3:- 15:v1').writes(0, 30)],
  [
    'members that restart together',
    members('5:v0 3:- 22:v1', '7:v0 3:- 20:v1').writes(0, 30),
    /cloud1 and cloud2 were both down at 00:00:07/,
  ],
  [
    'a restart while another member has no power',
    members('5:v0 20:- 5:v0b', '9:v0 3:- 18:v1').writes(0, 30).fault('power', 'cloud1', 5, 20),
    /both down/,
  ],
  ['an election', members('30:v0', '30:v0').writes(0, 10).writes(15, 30)],
  ['a long gap', members('40:v0', '40:v0').writes(0, 10).writes(30, 40), /no write from 00:00:09/],
  ['no write at all', members('30:v0', '30:v0'), /no write/],
  ['writes to another store', members('30:v0', '30:v0').writes(0, 30, 'minio'), /no write/],
  ['a restore', allDown().writes(0, 12).writes(26, 40).restore('etcd')],
  [
    'a gap that outlasts a restore',
    allDown().writes(0, 12).writes(35, 40).restore('etcd'),
    /no write/,
  ],
  ['a restore of another store', allDown().writes(0, 40).restore('minio'), /both down/],
]);

const written = () => story().writes(0, 9, 'minio');
/** The members are down from second 12 to second 15. */
const restored = () =>
  story().client('minio', 'cloud1', '12:v0 3:- 25:v0b').writes(0, 40, 'minio').restore('minio');

runCases('no acknowledged key is lost', checkKeys, [
  ['keys that were written after the reading', written().read('minio', 4.5, [0, 5])],
  ["another store's keys", written().read('etcd', 20)],
  ['a lost key', written().read('minio', 20, [1, 9]), /minio has lost 1 acknowledged/],
  ['a restore that discards later keys', restored().read('minio', 40, [0, 5], [15, 40])],
  [
    'a restore without an earlier key',
    restored().read('minio', 40, [0, 4], [15, 40]),
    /lost 1 .* before its backup/,
  ],
  [
    'a loss after the switch',
    restored().read('minio', 40, [0, 5], [16, 40]),
    /lost 1 .*00:00:15[.\d]*$/,
  ],
  ['a loss before the restore', restored().read('minio', 8, [0, 7]), /lost 1 /],
  [
    'a loss in the restore of another store',
    written().restore('etcd').read('minio', 40, [0, 6]),
    /lost 3 /,
  ],
]);

const passed = (service: Store) =>
  story().client(service, 'cloud1', '60:v1').claim({ service, isServed: true, source: '--wait' });

runCases('a store works if a command says so', checkWritable, [
  ['a write after an election', passed('etcd').writes(25, 60)],
  [
    'no write',
    passed('minio').writes(0, 20, 'minio').writes(0, 60),
    /--wait says of minio .* no write/,
  ],
  ['a reported failure', story().client('minio', 'cloud1', '60:v1').claim({ service: 'minio' })],
  [
    'a run that has just ended',
    story().client('etcd', 'cloud1', '22:v1').claim({ service: 'etcd', isServed: true }),
  ],
  ["the loss of the database's node", passed('postgres').fault('power', 'cloud3', 15, 50)],
  ['the loss of another node', passed('postgres').fault('power', 'cloud2', 15, 50), /no write/],
  ['the loss of one member', passed('minio').fault('power', 'cloud3', 15, 50), /no write/],
]);

const pair = (service: Store, first: string, second: string) =>
  story().client(service, 'cloud1', first).client(service, 'cloud2', second);

runCases('members update together', checkTogether, [
  ['a common stop', pair('minio', '5:v0a 3:- 9:v1a', '6:v0b 3:- 8:v1b')],
  ['a rollback', pair('minio', '5:v0a 1:- 3:v1a 1:- 5:v0c', '5:v0b 1:- 3:v1b 1:- 5:v0d')],
  [
    'members in turn',
    pair('minio', '5:v0a 3:- 9:v1a', '10:v0b 3:- 4:v1b'),
    /ran v. and v. at the same/,
  ],
  ['members that should go in turn', pair('etcd', '5:v0a 3:- 9:v1a', '10:v0b 3:- 4:v1b')],
]);

const PAUSED_IN_CLOUD = { brokenAt: ['cloud'], action: 'pause' } as const;

runCases('stores are served', checkService, [
  ['a restore', restored()],
  [
    'an outage that outlasts it',
    story().client('minio', 'cloud1', '12:v0 20:- 5:v0b').restore('minio'),
    /no restart/,
  ],
  [
    'an outage of another service',
    paris('12:v0 3:- 5:v0b', 'ledger').restore('minio'),
    /no restart/,
  ],
  ['a pause for a backup', paris('6:v0 2:- 5:v0', 'ledger').timeOut().restore('minio')],
  ['a long pause', paris('6:v0 7:- 5:v0', 'ledger').timeOut().restore('minio'), /no restart/],
  ['a refusal during a backup', paris('6:v0 2:- 5:v0', 'ledger').restore('minio'), /no restart/],
  ['a pause without a volume', paris('6:v0 2:- 5:v0').timeOut().restore('minio'), /no restart/],
  [
    'a broken version of members that go together',
    pair('minio', '6:v0 30:-', '7:v0 30:-').release('minio', PAUSED_IN_CLOUD),
  ],
  [
    'one of members that go in turn',
    pair('etcd', '6:v0 30:-', '7:v0 30:-').release('etcd', PAUSED_IN_CLOUD),
    /etcd on cloud2/,
  ],
]);

runCases('a replica has one writer', checkWriters, [
  ['writers that follow each other', stock('1:v0/a 1:v1/ab 1:v0b/abc')],
  ['a late answer of an earlier writer', stock('1:v1/ab 1:v0/a')],
  ['members with their own volumes', members('1:v0/a', '1:v0/b')],
  ['writers that take turns', stock('1:v0/a 1:v1/ab 1:v0/aba'), /two writers/],
  ['a writer on another node', stock('1:v0/a 1:v1@berlin1/b'), /another copy .* on berlin1/],
  ['a member that starts without its data', members('1:v0/a 1:v1/c', '2:v0/b'), /etcd on cloud1/],
]);

const BEHIND = { runs: 'v1', exceptions: ['paris1'], behind: ['paris1'] } as const;

runCases('reports agree with the answers', checkTruth, [
  ['the version that answers', paris('30:v1').claim({ runs: 'v1', isServed: true })],
  ['an older version', paris('30:v0').claim({ runs: 'v1' }), /not name paris1, .* with v0/],
  ['an older version on a named node', paris('30:v0').claim(BEHIND)],
  ['a version that changes meanwhile', paris('21:v0 9:v1').claim({ runs: 'v1' })],
  ["another service's version", paris('30:v0', 'kiosk').claim({ runs: 'v1' })],
  ['a node that is not behind', paris('30:v1').claim(BEHIND), /paris1 is behind, but/],
  ['that node while it is cut off', paris('30:v1').claim(BEHIND).fault('link', 'paris1', 5, 50)],
  ['a rollback', paris('30:v0').claim({ withdrawn: 'v1' })],
  ['a rollback that missed a node', paris('30:v1').claim({ withdrawn: 'v1' }), /was rolled back/],
  ['success without answers', paris('30:-').claim({ isServed: true }), /get no answer/],
  ['a reported failure', paris('30:-').claim({ isServed: false })],
  ['a named node without answers', paris('30:-').claim({ ...BEHIND, isServed: true })],
  ['a power cut', paris('30:-').claim({ isServed: true }).fault('power', 'paris1', 19, 40)],
]);

t.test("all checkers and the driver's findings count", async (t) => {
  const { seen } = stock('1:v0/aba 29:-').claim({ service: 'stock', isServed: true });
  const stores = pair('minio', '5:v0a', '5:v1b').writes(0, 1, 'minio').read('minio', 9).seen;
  seen.requests.unshift(...stores.requests);
  seen.writes.push(...stores.writes);
  seen.readings.push(...stores.readings);
  seen.findings.push({ checker: 'recovery', text: 'stuck' });
  t.strictSame(
    checkInvariants(seen).map(({ checker }) => checker),
    ['service', 'quorum', 'keys', 'together', 'writer', 'truth', 'recovery'],
  );
});

const visits = (phases: string) => story().visits('berlin1', phases);

runCases('neighbours', checkNeighbours, [
  ['an outage outside', visits('60:+').fault('link', 'berlin1', 10, 40)],
  ['a gap without a link', visits('10:+ 5:- 9:+').fault('link', 'berlin1', 5, 40), /for 4\.0 s/],
  ['a gap without an agent', visits('10:+ 1:- 9:+').fault('agent', 'berlin2', 9), /berlin2/],
  ["the neighbour's boot", visits('10:+ 35:- 9:+').fault('power', 'berlin2', 10, 20)],
  ['a slow return', visits('10:+ 50:- 9:+').fault('power', 'berlin2', 10, 20), /did not reach/],
  ['a second gap', visits('10:+ 12:- 3:+ 2:- 9:+').fault('power', 'berlin2', 10, 20), /1\.0 s/],
  ["another site's boot", visits('10:+ 5:- 9:+').fault('power', 'paris1', 10, 20), /timeout/],
]);

runCases('metered', checkMetered, [
  ['probes and records', story().meter([7, 9, 12], [0, 30_000, 60_000])],
  ['relayed downloads', story().meter([0, 0, 40, 100, 100]), /carried 100 packets/],
  ['a TCP tunnel', story().meter([0, 0], [0, 600_000]), /600000 bytes/],
  ['a detour after a reboot', story().meter([0, 40]).fault('power', 'berlin1', 0, 5), /40/],
  ['records after a reboot', story().meter([0, 0], [0, 250_000]).fault('power', 'berlin1', 0, 5)],
  [
    'a TCP tunnel after a reboot',
    story().meter([0, 0], [0, 600_000]).fault('power', 'berlin1', 0, 5),
    /600000 bytes/,
  ],
  [
    'records long after a reboot',
    story().meter([0, 0, 0, 0], [0, 0, 0, 250_000]).fault('power', 'berlin1', 0, 5),
    /250000 bytes/,
  ],
  [
    'records after a reboot elsewhere',
    story().meter([0, 0], [0, 250_000]).fault('power', 'paris1', 0, 5),
    /250000 bytes/,
  ],
  ['a detour without the LAN', story().meter([0, 40, 80]).withoutLan(0, 5)],
  ['a detour that lasts', story().meter([0, 40, 80, 120, 160, 200]).withoutLan(0, 5), /40 packets/],
]);
