import t from 'tap';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import { ONLY_ROW } from '../../../../src/control/store/core/state.ts';
import type { ConfigId, Labels, SecretId } from '../../../../src/model/swarm-model.ts';
import { createNetwork, SeededStore } from './seeded-store.ts';

const id = 's' as SecretId;

t.test('an invalid value is refused, but a stored one blocks no update', async (t) => {
  const store = new SeededStore();
  store.do({ kind: 'secret_create', id, spec: { name: 's', labels: {} }, data: 'eA==' });
  const objects = [
    ['cluster', ONLY_ROW, 'shoal.replace-after'],
    ['secret', id, 'shoal.secret-storage'],
  ] as const;
  for (const [table, key, name] of objects) {
    const update = (labels: Labels): CommandBody => {
      const { version } = store.row(table, key);
      if (table === 'secret') return { kind: 'secret_update', id, version, labels };
      return {
        kind: 'cluster_update',
        version,
        spec: { ...store.row(table, key).spec, labels },
        joinTokens: {},
      };
    };
    const refused = `SWARM_INVALID: label ${name}=`;
    t.match(store.refusal(update({ [name]: '?' })), refused);
    store.relabel(table, key, { [name]: '?' });
    t.equal(store.refusal(update({ [name]: '?', team: 'a' })), undefined, table);
    t.match(store.refusal(update({ [name]: '??' })), refused);
    t.match(store.refusal(update({ [name.slice(0, -1)]: '1' })), `did you mean ${name}`);
  }
});

t.test('a new network or secret cannot have a label or option without effect', async (t) => {
  const store = new SeededStore();
  const spec = { name: 's', labels: { 'shoal.secret-storage': '?' } };
  t.match(store.refusal({ kind: 'secret_create', id, spec, data: 'eA==' }), /is not valid/);
  t.match(store.refusal(createNetwork('n', { labels: { 'shoal.policy': '?' } })), /is not valid/);
  t.match(
    store.refusal({ kind: 'config_create', id: 'c' as ConfigId, spec, data: 'eA==' }),
    /on a config/,
  );
  t.match(store.refusal(createNetwork('n', { labels: { 'shoal.reach': 'none' } })), /on a network/);
  t.match(store.refusal(createNetwork('n', { driverOptions: { encrypt: '' } })), /encrypted\?/);
});
