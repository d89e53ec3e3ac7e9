// Releases before 0.8 saved endpoint records and attachments without grants.
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { type OwnEndpoint, OwnRecords } from '../../../src/agent/swarm/own-records.ts';
import { GrantVerifier } from '../../../src/agent/trust/grant-verifier.ts';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { GrantIssuer } from '../../../src/control/manager/grant-issuer.ts';
import { reopenVault } from '../../../src/control/manager/manager-disk.ts';
import type { ReadonlyState } from '../../../src/control/store/index.ts';
import { replayStore } from '../../compatibility/stored/replay.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { skipUnless } from '../../support/prerequisites.ts';

/** The store as the managers have it once they issue grants. */
const issuing = (state: ReadonlyState): ReadonlyState =>
  new Proxy(state, {
    get: (target, name) =>
      name === 'row'
        ? (table: 'cluster', id: never) =>
            table === 'cluster'
              ? { ...target.row(table, id), enforcesTrust: true }
              : target.row(table, id)
        : (Reflect.get(target, name)?.bind?.(target) ?? Reflect.get(target, name)),
  });

for (const release of ['0.2', '0.5', '0.6', '0.7'])
  t.test(`endpoints of ${release} get their grants`, { skip: skipUnless('tar') }, async (t) => {
    const dataDir = scratch(t);
    const archive = join(packageRoot(), `test/compatibility/data-${release}.tar.gz`);
    execFileSync('tar', ['-xzf', archive, '-C', dataDir]);
    const { replayed: state } = await replayStore(dataDir, await reopenVault(dataDir));
    const issuer = new GrantIssuer({
      state: issuing(state),
      era: () => 0,
      rootKeyPems: () => ['a'],
    });
    const verifier = new GrantVerifier();
    verifier.setKeys(issuer.publicKeys ?? []);

    // As if the namespace of every saved endpoint still existed.
    const ids = readdirSync(join(dataDir, 'endpoints'));
    const saved = ids.map(
      (id): OwnEndpoint => JSON.parse(readFileSync(join(dataDir, 'endpoints', id), 'utf8')),
    );
    const netnsIds = saved.map(({ netnsId }) => netnsId);
    const published = new Map<string, Uint8Array | undefined>();
    const records = new OwnRecords({
      dataDir,
      log: silentLogger,
      records: { publish: (_topic, id, value) => void published.set(id, value) },
      identityOf: () => netnsIds.shift(),
      isIngress: () => false,
      topicOf: (networkId) => networkId,
      confirmedAssignments: () => undefined,
    });
    t.teardown(() => records.close(false));
    records.restore(new Set(saved.map(({ record }) => record.networkId)), '192.0.2.1');
    t.same([...published.keys()], ids, 'all are published again');

    const rows = ids.map((id) => state.row('attachment', id)!);
    const owner = { id: rows[0]!.nodeId, era: 0, list: issuer.lists?.rows.get(rows[0]!.nodeId) };
    const verdicts = () =>
      new Set(
        published.entries().map(([id, value]) => {
          const verdict = verifier.check(owner, id, value!);
          return typeof verdict === 'string' ? verdict : 'accepted';
        }),
      );
    t.same(verdicts(), new Set(['endpoint_grant']));
    records.setGrants(rows.map((row) => issuer.withGrant(row)));
    t.same(verdicts(), new Set(['accepted']), 'once a manager has sent the attachments');
  });
