import t from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { dispatchBackend } from '../../../src/control/manager/manager-dispatch.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';

t.test('a state of a node that was not saved is not confirmed', async (t) => {
  const error = new Error('no quorum');
  const group = {
    log: silentLogger,
    replica: { state: { row: () => undefined, rows: () => [] } },
    propose: () => Promise.reject(error),
  };
  const backend = dispatchBackend(group as never, () => undefined);
  await t.rejects(async () => backend.setState('n1' as NodeId, 'down', 'shut down', 1), error);
});
