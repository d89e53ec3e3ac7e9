import { formatHostPort } from '../../base/host-port.ts';
import { isMetered } from '../../model/link-profile.ts';
import type { NodeId, NodeObject } from '../../model/swarm-model.ts';
import { parseCaReply, peerIdOf, readPeerCertificate } from '../identity/index.ts';
import { ask, connectTls } from '../transport/connect.ts';
import type { ControlAddress } from '../wire/model.ts';
import { ALPN_CA } from '../wire/protocol.ts';
import type { ManagerGroup } from './manager-group.ts';

const ANSWER_MS_MAX = 2_000;

interface OwnManager {
  readonly group: ManagerGroup;
  readonly isCutOff: boolean;
  fresh(): Promise<number | undefined>;
}

/** A running manager of this swarm with another era: it belongs to another raft group. */
export interface Rival {
  readonly remote: ControlAddress;
  readonly era: number;
  /** The node id in its certificate, and the peer id of the key that it has proven in the handshake. */
  readonly nodeId: NodeId;
  readonly peerId: string;
  /** `performance.now()` of its first answer. */
  readonly sinceMs: number;
}

/**
 * Finds the other side of a recovery (ADR 13). A recovery notifies no node, and a majority of the former managers can go on
 * without noticing it. Each side misses the other's nodes, so a manager asks the nodes that it misses for their era.
 */
export class EraWatch {
  /** The rival that has proven that it supersedes this manager's group. */
  successor: Rival | undefined;
  readonly #manager: OwnManager;
  #rivals = new Map<NodeId, Rival>();
  #cursor = 0;
  #isAsking = false;

  constructor(manager: OwnManager) {
    this.#manager = manager;
  }

  get rivals(): readonly Rival[] {
    return [...this.#rivals.values()];
  }

  /** Asks the unreachable managers, the known rivals, and one other absent node in turn. Never rejects. */
  async check(reachable: ReadonlySet<NodeId>, onSuccessor: () => void): Promise<void> {
    if (this.#isAsking) return;
    this.#isAsking = true;
    try {
      await this.#askAbsent(reachable);
    } finally {
      this.#isAsking = false;
    }
    if (this.successor !== undefined) onSuccessor();
  }

  async #askAbsent(reachable: ReadonlySet<NodeId>): Promise<void> {
    const missed = [...this.#manager.group.replica.state.rows('node')].filter(
      ({ id, manager, state, description }) =>
        !reachable.has(id) &&
        (manager || (state !== 'ready' && !isMetered(description.engineLabels))),
    );
    const turn = this.#cursor++ % missed.length;
    const asked = missed.filter(
      ({ id, manager }, i) => manager || this.#rivals.has(id) || i === turn,
    );
    this.#rivals = new Map((await Promise.all(asked.map((node) => this.#askNode(node)))).flat());
    // A manager that was unreachable may not know yet that the rival was demoted, so it first waits for a leader.
    if (
      this.#findSuccessor() &&
      ((await this.#manager.fresh()) === undefined || this.#manager.isCutOff)
    )
      this.successor = this.#findSuccessor();
  }

  /** Every former manager and every snapshot has the CA's key, so the proof is the own key of a present manager. */
  #findSuccessor(): Rival | undefined {
    const { member, replica } = this.#manager.group;
    const proven = this.rivals.filter(({ era, nodeId, peerId }) => {
      const node = replica.state.row('node', nodeId);
      // A promotion counts only once the node has joined this group.
      const isManager = node?.spec.role === 'manager' && node.manager !== undefined;
      return era > member.era && isManager && node.peerId === peerId;
    });
    return proven.sort((a, b) => b.era - a.era)[0];
  }

  async #askNode({ id, address, manager }: NodeObject): Promise<[NodeId, Rival][]> {
    const { group } = this.#manager;
    const guess = manager?.address ?? formatHostPort({ address, port: group.listener.port });
    for (const remote of group.addressesOf(id, guess)) {
      const answer = await askEra(remote, group.trust).catch(() => undefined);
      if (answer?.clusterId !== group.clusterId || answer.era === group.member.era) continue;
      const sinceMs = this.#rivals.get(id)?.sinceMs ?? performance.now();
      return [[id, { ...answer, remote, sinceMs }]];
    }
    return [];
  }
}

async function askEra(remote: ControlAddress, caPem: string) {
  const socket = await connectTls({ remote, alpn: ALPN_CA, caPem, timeoutMs: ANSWER_MS_MAX });
  const peer = readPeerCertificate(socket, caPem);
  const reply = parseCaReply(await ask(socket, { kind: 'ca_get' }, ANSWER_MS_MAX));
  if (peer === undefined || reply?.kind !== 'ca' || reply.era === undefined) return undefined;
  const { nodeId, clusterId, publicKey } = peer;
  return { era: reply.era, nodeId, clusterId, peerId: peerIdOf(publicKey) };
}
