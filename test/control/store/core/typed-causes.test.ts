import t from 'tap';
import { listMembers } from '../../../../src/control/store/core/gateways.ts';
import { NODE_LEFT_MESSAGE } from '../../../../src/model/swarm-model.ts';
import type { UpdateFinding } from '../../../../src/model/updates/verdict.ts';
import { nodeId } from '../../support.ts';
import { serviceId, serviceSpec } from './commands.ts';
import { TestStore } from './test-store.ts';

const TIMEOUT = 'not ready after 120 s: port 80 is closed; it listens on no port: see its logs';

/** Returns the state of an update that was paused, and is continued anyway. */
function continuePaused(more: Pick<UpdateFinding, 'evidence' | 'taskCauses'>) {
  const store = new TestStore();
  const id = serviceId(1);
  store.run({ kind: 'service_create', id, spec: serviceSpec('web') });
  const verdict = { state: 'paused', finding: { cause: 'task-failed', ...more } } as const;
  const updateStatus = { state: 'paused', message: '', verdict } as const;
  const { specVersion } = store.service('web');
  store.run({ kind: 'service_status', id, specVersion, updateStatus });
  store.run({ kind: 'service_continue', id });
  return store.service('web').updateStatus?.state;
}

t.test('"continue anyway" reads the typed cause of a pause, and not its text', async (t) => {
  t.equal(continuePaused({ evidence: 'reworded', taskCauses: ['notReady'] }), 'updating');
  t.equal(continuePaused({ evidence: TIMEOUT, taskCauses: ['exit'] }), 'paused');
  t.equal(continuePaused({ evidence: TIMEOUT }), 'paused');
});

t.test('a node has left because it did so, and not because of its message', async (t) => {
  const store = new TestStore();
  const observe = (state: 'down' | 'ready', stateMessage: string) =>
    store.run({ kind: 'node_observe', nodeId: nodeId(2), observation: { state, stateMessage } });
  const isMember = () => listMembers(store.state).some(({ id }) => id === nodeId(2));
  store.run({ kind: 'node_leave', nodeId: nodeId(2) });
  t.equal(store.state.row('node', nodeId(2))?.hasLeft, true);
  observe('ready', '');
  t.equal(isMember(), true);
  observe('down', NODE_LEFT_MESSAGE);
  t.equal(isMember(), true);
  store.run({ kind: 'node_leave', nodeId: nodeId(2) });
  t.equal(isMember(), false);
});
