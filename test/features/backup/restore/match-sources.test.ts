import t from 'tap';
import { matchSources } from '../../../../src/features/backup/restore/core/match-sources.ts';
import type { Mount } from '../../../../src/model/service-model.ts';
import type { NodeId } from '../../../../src/model/swarm-model.ts';
import { serviceSpec } from '../../../control/store/core/commands.ts';

const PIN = { service: 'db', slot: 2, nodeId: 'a' as NodeId, data: ['rows'] };

/** Parses `SOURCE:TARGET[:FLAG]`. */
function parse(text: string) {
  const [source = '', target = '', flag] = text.split(':');
  return { source, target, flag };
}

const specOf = (mounts: readonly Mount[]) =>
  serviceSpec('db', { task: { container: { image: 'db', mounts } } });

/** Restores a backup of `item` into `db.2`, and returns `SAVED>RESTORED` for each mount. */
function match(item: string, saved: string[], mounted: string[] | undefined, isDump = false) {
  const sources = saved.map(parse).map(({ source, target, flag }) => ({
    name: source,
    source,
    target,
    isCopied: flag === 'copied',
  }));
  const mounts = mounted?.map(parse).map(
    ({ source, target, flag }): Mount => ({
      type: source.startsWith('/') ? 'bind' : 'volume',
      source,
      target,
      readOnly: flag === 'ro',
    }),
  );
  return matchSources({ item, isDump, sources }, PIN, mounts && specOf(mounts))
    .map(({ name, source }) => `${name}>${source}`)
    .join(' ');
}

t.test("a replica's own backup is matched by source, or else by target", async (t) => {
  t.equal(match('db.2', ['a:/1', 'b:/2'], ['a:/2', 'b:/1']), 'a>a b>b');
  t.equal(match('db.2', ['a:/1'], ['b:/1']), 'a>b');
  t.equal(match('db.2', ['a:/1', 'b:/2'], ['b:/1']), 'b>b', 'a dropped mount is skipped');
  t.equal(match('db.2', ['rows:/1', 'b:/2'], undefined), 'rows>rows', 'a removed service');
});

t.test('a backup fits a renamed service, or another replica', async (t) => {
  t.equal(match('old.2', ['a:/1'], ['a:/1']), 'a>a');
  t.equal(match('old.2', ['a:/1'], ['a:/moved']), 'a>a');
  t.equal(match('old.2', ['a:/1'], ['/srv:/1', 'more:/2']), 'a>/srv');
  t.equal(match('db.1', ['a1:/1'], ['a{{.Task.Slot}}:/1']), 'a1>a2');
  t.equal(match('old.2', ['rows:/1'], undefined), 'rows>rows');
});

t.test("the original's live volume is not chosen over the replica's own", async (t) => {
  t.equal(match('old.2', ['a:/1'], ['a:/original', 'b:/1']), 'a>b');
  t.throws(() => match('old.2', ['a:/1'], ['a:/original:ro']), /no mount for its \/1/);
});

t.test("each mount of another replica's backup needs a mount of its own", async (t) => {
  const refusal = /the backup is of old\.2, and db\.2 has no mount for its \/2/;
  t.throws(() => match('old.2', ['a:/1', 'b:/2'], ['a:/1']), refusal);
  t.throws(() => match('old.2', ['a:/1', 'b:/2'], ['c:/1', 'c:/2']), refusal);
  t.throws(() => match('old.2', ['a:/1', 'b:/2'], ['b:/1']), refusal);
  t.throws(() => match('old.2', ['b:/2'], undefined), refusal);
});

t.test('a read-only mount receives files, but no dump', async (t) => {
  for (const item of ['db.2', 'old.2']) {
    t.equal(match(item, ['a:/1'], ['b:/1:ro']), 'a>b');
    t.equal(match(item, ['a:/1'], ['b:/1'], true), 'a>b');
    t.equal(match(item, ['a:/1:copied'], ['a:/1:ro'], true), 'a>a');
  }
  t.equal(match('db.2', ['a:/1', 'b:/2'], ['a:/1:ro', 'c:/2:ro'], true), '');
  t.throws(() => match('old.2', ['a:/1'], ['a:/1:ro'], true), /no mount/);
});

t.test("another replica's volume does not get the original's labels", async (t) => {
  const sources = [{ name: 'a', source: 'a', target: '/1', labels: { stack: 'saved' } }];
  const labelsOf = (item: string, source: string, volume = {}) => {
    const spec = specOf([{ type: 'volume', source, target: '/1', volume }]);
    return matchSources({ item, isDump: false, sources }, PIN, spec)[0]?.labels;
  };
  t.strictSame(labelsOf('old.2', 'b', { labels: { stack: 'own' } }), { stack: 'own' });
  t.strictSame(labelsOf('old.2', 'b'), {});
  t.strictSame(labelsOf('old.2', 'a'), { stack: 'saved' });
  t.strictSame(labelsOf('db.2', 'b'), { stack: 'saved' });
  t.throws(() => labelsOf('db.2', 'a', { driver: { options: { o: 'bind' } } }), /mount options/);
});

t.test('a mount whose name is not fixed is rejected', async (t) => {
  for (const source of ['/srv/{{.Node.Hostname}}', 'not a name'])
    t.throws(() => match('db.2', ['a:/1'], [`${source}:/1`]), /extract the backup with restic/);
});
