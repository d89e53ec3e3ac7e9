import t from 'tap';
import type { SavedAttachment } from '../../../src/agent/host/state-file.ts';
import { LostAttachments } from '../../../src/agent/trust/lost-attachments.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type {} from '../../../src/control/index.ts';
import { localIdOf } from '../../../src/model/endpoint-grants.ts';
import { createAttachment, SeededStore } from '../../control/store/core/seeded-store.ts';

for (const mac of [undefined, '52:54:00:12:34:56'])
  t.test(`an attachment that a restore has lost is requested again: MAC ${mac}`, async (t) => {
    const store = new SeededStore();
    store.node('a');
    store.network('back', { attachable: true });
    const snapshot = store.state.snapshot();
    store.do(createAttachment('guest', 'back', { mac, aliases: ['vm'] }));
    const original = store.row('attachment', 'guest');
    const saved = [original as unknown as SavedAttachment];
    const rows = () => [...store.state.rows('attachment')];
    const lost = new LostAttachments({
      log: silentLogger,
      saved: () => saved,
      assignments: () => ({
        attachments: rows(),
      }),
      session: {
        hasQuorum: true,
        isConfirmed: true,
        attach: async (request) =>
          store.row('attachment', store.do(createAttachment('new', 'back', request)).id),
        detach: async (id) => void store.do({ kind: 'attachment_remove', id }),
      },
    });
    t.teardown(lost.close);
    lost.update();
    t.same(rows(), [original]);
    store.state.replace(snapshot);
    lost.update();
    lost.update();
    t.same(
      rows().map((row) => [localIdOf(row), row.addresses, row.mac, row.aliases]),
      [['guest', original.addresses, original.mac, ['vm']]],
    );
    saved.pop();
    lost.update();
    t.same(rows(), [], 'a detach releases the address');
  });
