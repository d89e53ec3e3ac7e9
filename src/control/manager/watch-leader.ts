import { parseHostPort } from '../../base/host-port.ts';
import { isMetered } from '../../model/link-profile.ts';
import { generationOf } from '../../model/protocol-version.ts';
import type { NodeId } from '../../model/swarm-model.ts';
import { isUntrusted } from '../../model/untrusted.ts';
import type { Dispatcher } from '../dispatch/index.ts';
import { LeaderWatch, type WorkerSession } from '../leadership/index.ts';
import type { ReadonlyState } from '../store/index.ts';
import { parseMemberContext } from '../wire/member-context.ts';
import type { ManagerGroup } from './manager-group.ts';

/** Exceeds the time limits of a manager's and of a worker's probe. */
const CALL_MS_MAX = 3_500;

type Group = Pick<ManagerGroup, 'replica' | 'log' | 'probe' | 'callManager'>;

/** Connects a `LeaderWatch` with the store, the other managers and the workers' sessions. */
export function watchLeader(group: Group, dispatcher: Pick<Dispatcher, 'checkDial'>): LeaderWatch {
  const { raft, state } = group.replica;
  const nodeOf = (raftId: number) => {
    const member = raft.current.members.find(({ id }) => id === raftId);
    return state.row('node', parseMemberContext(member?.context ?? '')?.nodeId ?? '');
  };
  let listed = { version: -1, sessions: [] as readonly WorkerSession[] };
  return new LeaderWatch({
    raft,
    log: group.log,
    probe: async (id) => {
      const node = nodeOf(id);
      return node !== undefined && (await group.probe(node.id));
    },
    call: async (id, method, params) => {
      const node = nodeOf(id);
      return node && (await group.callManager(node.id, method, params, CALL_MS_MAX));
    },
    mayLead: (id) => nodeOf(id)?.spec.role === 'manager',
    isShutOut: (id) => {
      const node = nodeOf(id);
      return node !== undefined && generationOf(node.description) !== 'current';
    },
    workerSessions: () => {
      if (listed.version !== state.version)
        listed = { version: state.version, sessions: listWorkerSessions(state) };
      return listed.sessions;
    },
    askWorker: async (nodeId, target) => {
      const remote = parseHostPort(nodeOf(target)?.manager?.address ?? '');
      return remote && (await dispatcher.checkDial(nodeId as NodeId, remote));
    },
  });
}

/** Leaves out untrusted workers: neither their claims nor their choice of a manager may move the leadership. */
function listWorkerSessions(state: ReadonlyState): WorkerSession[] {
  return [...state.rows('node')].flatMap((node) => {
    const { id: nodeId, session, description } = node;
    const isWorker = node.spec.role === 'worker' && node.manager === undefined;
    if (!isWorker || node.state !== 'ready' || isUntrusted(node)) return [];
    const manager = session && state.row('node', session.manager)?.manager?.raftId;
    const canWitness = !isMetered(description.engineLabels);
    return manager === undefined ? [] : { nodeId, manager, canWitness };
  });
}
