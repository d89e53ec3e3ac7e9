/** The rows that the store keeps for alerts, backups and certificates. */
import t from 'tap';
import { ONLY_ROW } from '../../../../src/control/store/core/state.ts';
import type { CertificateState } from '../../../../src/control/wire/certificate-model.ts';
import { DEFAULT_SETTINGS } from '../../../../src/model/backup/settings.ts';
import type { BackupEvent } from '../../../../src/model/backup/state.ts';
import { ALERT_SETTINGS, makeAlert } from '../../../features/alerts/samples.ts';
import { SeededStore, summarize } from './seeded-store.ts';

const NO_CHANGE = { id: '', changes: [] };
const STALE = 'SWARM_OUT_OF_SEQUENCE: update out of sequence';
const NAME = 'a.example';
const ORDERED = { orders: [{ directory: 'd', atMs: 1, isFinalized: false }] };

const put = (revision: number, state?: CertificateState, name = NAME) =>
  ({ kind: 'certificate_put', name, revision, ...(state && { state }) }) as const;
const request = (name = NAME) => ({ kind: 'certificate_request', name }) as const;

t.test('deliveries of alerts are recorded only for the configured receiver', async (t) => {
  const store = new SeededStore();
  const generation = store.state.version;
  const opened = [makeAlert('web')];
  const record = (receiver: number) =>
    store.do({ kind: 'alert_record', record: { generation: receiver, opened, closed: [] } });
  t.strictSame(record(generation), NO_CHANGE, 'alerts are disabled');
  store.do({ kind: 'alert_configure', configuration: { settings: ALERT_SETTINGS, era: 3 } });
  t.strictSame(record(generation - 1), NO_CHANGE, 'a previous receiver');
  record(generation);
  t.strictSame(store.row('alert', ONLY_ROW), {
    settings: ALERT_SETTINGS,
    era: 3,
    generation,
    open: opened,
    errors: { webhook: '', heartbeat: '' },
  });
  t.strictSame(summarize(store.do({ kind: 'alert_configure' })), ['-alert only']);
  t.strictSame(store.do({ kind: 'alert_configure' }), NO_CHANGE, 'disabled twice');
});

t.test(
  "a backup run is numbered by the store's version, and outdated events change nothing",
  async (t) => {
    const store = new SeededStore();
    const send = (event: BackupEvent) => store.do({ kind: 'backup_event', event });
    const start = { type: 'start', previousRun: 0, isRetry: false } as const;
    t.strictSame(send(start).changes, [], 'backups are disabled');
    const settings = { ...DEFAULT_SETTINGS, access: { repository: '/backups', password: 'p' } };
    store.do({ kind: 'backup_configure', configuration: { settings, repositoryId: 'r', era: 0 } });
    const [run, configuredAtMs] = [store.state.version, store.nowMs];
    store.nowMs += 5;
    t.equal(send(start).id, String(run));
    t.has(store.row('backup', ONLY_ROW), {
      repositoryId: 'r',
      configuredAtMs,
      run,
      isRunning: true,
      startedAtMs: store.nowMs,
    });
    t.strictSame(send(start), { id: String(run + 1), changes: [] }, 'a repeated start');
    t.strictSame(summarize(store.do({ kind: 'backup_configure' })), ['-backup only']);
    t.strictSame(store.do({ kind: 'backup_configure' }), NO_CHANGE, 'disabled twice');
  },
);

t.test('the ACME account is replaced only by a writer that has read it', async (t) => {
  const store = new SeededStore();
  const write = (revision: number, keyPem: string) =>
    ({ kind: 'acme_account', revision, account: { keyPem, thumbprint: 't' } }) as const;
  t.equal(store.refusal(write(1, 'first')), STALE);
  store.do(write(0, 'first'));
  t.equal(store.refusal(write(0, 'second')), STALE);
  t.equal(store.refusal(write(1, 'k'.repeat(65_536))), 'SWARM_INVALID: the account is too large');
  store.do(write(1, 'second'));
  t.strictSame(store.row('acme', ONLY_ROW), { keyPem: 'second', thumbprint: 't', revision: 2 });
});

t.test('a certificate is replaced or removed only by a writer that has read it', async (t) => {
  const store = new SeededStore();
  t.strictSame(store.do(put(0)), { id: NAME, changes: [] }, 'nothing to remove');
  t.equal(store.do(put(0, ORDERED)).id, NAME);
  t.strictSame(store.row('certificate', NAME), {
    ...ORDERED,
    name: NAME,
    revision: 1,
    requests: 0,
  });
  for (const command of [put(0, ORDERED), put(0), put(2)]) t.equal(store.refusal(command), STALE);
  t.strictSame(summarize(store.do(put(1))), [`-certificate ${NAME}`]);
});

t.test(
  "users' requests are counted, and neither conflict with the leader's write nor get lost in it",
  async (t) => {
    const store = new SeededStore();
    t.equal(store.do(request()).id, NAME);
    t.strictSame(store.row('certificate', NAME), {
      name: NAME,
      revision: 0,
      requests: 1,
      orders: [],
    });
    store.do(put(0, ORDERED));
    store.do(request());
    t.strictSame(store.row('certificate', NAME), {
      ...ORDERED,
      name: NAME,
      revision: 1,
      requests: 2,
    });
  },
);

t.test('a full table of certificates takes no new name, but renews the others', async (t) => {
  const store = new SeededStore();
  store.fill('certificate', 8_191, (name) => ({ name, revision: 1, requests: 0, orders: [] }));
  store.do(put(0, ORDERED));
  for (const command of [put(0, ORDERED, 'b.example'), request('b.example')])
    t.equal(store.refusal(command), 'SWARM_EXHAUSTED: the swarm has 8192 certificates');
  for (const command of [put(1, ORDERED), request()]) t.equal(store.refusal(command), undefined);
});
