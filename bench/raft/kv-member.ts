import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { setFlagsFromString } from 'node:v8';
import { OLD_GENERATION_FLAG } from '../../src/base/io/memory-settings.ts';
import { proposeOutcome } from '../../src/control/forward/io/local-calls.ts';
import { ForwardServer } from '../../src/control/forward/io/server.ts';
import { ALPN_FORWARD, type LeaderHint } from '../../src/control/forward/wire/messages.ts';
import { readPeerCertificate } from '../../src/control/identity/index.ts';
import {
  forceMembership,
  KeyStore,
  openRaftStorage,
  type RaftId,
  RaftNode,
  type RaftPurpose,
} from '../../src/control/raft/index.ts';
import { connectTls } from '../../src/control/transport/connect.ts';
import { Listener } from '../../src/control/transport/listener.ts';
import { formatMemberContext, parseMemberContext } from '../../src/control/wire/member-context.ts';
import { ALPN_RAFT, ALPN_RAFT_SNAPSHOT } from '../../src/control/wire/protocol.ts';
import type { NodeId } from '../../src/model/swarm-model.ts';
import { encodePuts, isPut, KvMachine, type Put } from './kv-machine.ts';
import { serve } from './processes.ts';

/** Puts of one event loop iteration share a log entry, like the store's commands. */
const BATCH_PUTS_MAX = 256;

export interface MemberInfo {
  readonly id: number;
  readonly nodeId: NodeId;
  readonly address: string;
  readonly port: number;
  readonly keyPem: string;
  readonly certPem: string;
  readonly caPem: string;
}

export type MemberRequest =
  | {
      readonly kind: 'open';
      readonly dir: string;
      readonly self: MemberInfo;
      /** Members of a new group; empty if this member will be added to an existing one. */
      readonly founders: readonly MemberInfo[];
    }
  | { readonly kind: 'status' }
  | { readonly kind: 'replace'; readonly remove: number; readonly add: MemberInfo }
  | { readonly kind: 'close' };

export interface MemberStatus {
  readonly id: number;
  readonly leads: boolean;
  readonly leader: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly keys: number;
}

const log = {
  debug: () => {},
  info: () => {},
  warn: (fields: object, message: string) =>
    process.stderr.write(`${message} ${JSON.stringify(fields)}\n`),
  error: (fields: object, message: string) =>
    process.stderr.write(`${message} ${JSON.stringify(fields)}\n`),
};

const contextOf = ({ nodeId, address, port }: MemberInfo) =>
  formatMemberContext({ nodeId, address: `${address}:${port}` });

/** The replicated log of a manager, with its storage and transport, and a key-value store as its state machine. */
class KvMember {
  readonly machine = new KvMachine();
  raft!: RaftNode;
  #waiting: { readonly put: Put; readonly resolve: (index: Promise<number>) => void }[] = [];

  static async open({
    dir,
    self,
    founders,
  }: Extract<MemberRequest, { kind: 'open' }>): Promise<KvMember> {
    const member = new KvMember();
    const keys = await KeyStore.open(join(dir, 'keys.json'));
    const config = { dir: join(dir, 'raft'), keys, log };
    let storage = await openRaftStorage(config);
    if (
      founders.length > 0 &&
      storage.restart.entries.length === 0 &&
      storage.restart.snapshot.index === 0
    ) {
      const members = founders.map((one) => ({
        id: one.id as RaftId,
        voter: true,
        context: contextOf(one),
      }));
      await forceMembership(storage, members);
      await storage.close();
      storage = await openRaftStorage(config);
    }
    const credentials = { keyPem: self.keyPem, certPem: self.certPem, caPem: self.caPem };
    const forward = new ForwardServer({
      log,
      propose: (_dedupe, command) =>
        proposeOutcome(
          isPut(command) ? member.#put(command) : Promise.reject(new Error('not a put')),
          () => member.#hint(),
        ),
      methods: {},
    });
    await Listener.open({
      ...credentials,
      listen: { address: self.address, port: self.port },
      log,
      protocols: [ALPN_RAFT, ALPN_RAFT_SNAPSHOT, ALPN_FORWARD],
      onSocket: (socket) => {
        const peer = readPeerCertificate(socket, self.caPem);
        if (peer?.role !== 'manager' || member.raft === undefined) refuse(socket);
        else if (socket.alpnProtocol === ALPN_FORWARD) forward.accept(socket, peer.nodeId);
        else member.#accept(socket, peer.nodeId);
      },
    });
    member.raft = await RaftNode.open({
      id: self.id as RaftId,
      storage,
      machine: member.machine,
      mayRest: () => true,
      log,
      dial: async ({ context }, purpose, signal) => {
        const peer = parseMemberContext(context);
        const [address, port] = (peer?.address ?? '').split(':');
        const socket = await connectTls({
          ...credentials,
          remote: { address: address ?? '', port: Number(port) },
          alpn: purpose === 'log' ? ALPN_RAFT : ALPN_RAFT_SNAPSHOT,
          timeoutMs: 3_000,
          signal,
        });
        if (readPeerCertificate(socket, self.caPem)?.nodeId === peer?.nodeId) return socket;
        refuse(socket);
        throw new Error('the peer certificate belongs to another node');
      },
      onFatal: (error) => {
        process.stderr.write(`${error.stack}\n`);
        process.exit(1);
      },
    });
    return member;
  }

  status(): MemberStatus {
    const { id, role, leader, leaderReady, commitIndex, appliedIndex } = this.raft.status();
    const leads = role === 'leader' && leaderReady;
    return { id, leads, leader, commitIndex, appliedIndex, keys: this.machine.size };
  }

  async replace(remove: number, add: MemberInfo): Promise<void> {
    await this.raft.changeMembers({ kind: 'remove', id: remove as RaftId });
    await this.raft.addVoter(add.id as RaftId, contextOf(add), { timeoutMs: 120_000 });
  }

  async #put(put: Put): Promise<{ readonly id: string; readonly index: number }> {
    const index = await new Promise<number>((resolve) => {
      this.#waiting.push({ put, resolve });
      if (this.#waiting.length === 1) queueMicrotask(() => this.#flush());
    });
    return { id: put.key, index };
  }

  #flush(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (let at = 0; at < waiting.length; at += BATCH_PUTS_MAX) {
      const batch = waiting.slice(at, at + BATCH_PUTS_MAX);
      const done = this.raft.propose(encodePuts(batch.map(({ put }) => put))) as Promise<number>;
      for (const { resolve } of batch) resolve(done);
    }
  }

  #hint(): LeaderHint | undefined {
    const { leader, members } = this.raft.status();
    const peer = parseMemberContext(members.find(({ id }) => id === leader)?.context ?? '');
    if (peer === undefined) return undefined;
    const [address, port] = peer.address.split(':');
    return { nodeId: peer.nodeId, address: { address: address ?? '', port: Number(port) } };
  }

  #accept(socket: TLSSocket, nodeId: NodeId): void {
    const peer = this.raft
      .status()
      .members.find(({ context }) => parseMemberContext(context)?.nodeId === nodeId);
    const purpose: RaftPurpose = socket.alpnProtocol === ALPN_RAFT ? 'log' : 'snapshot';
    this.raft.accept(socket, purpose, peer?.id);
  }
}

function refuse(socket: TLSSocket): void {
  socket.on('error', () => {});
  socket.destroy();
}

// An agent of this build sets the same flag.
setFlagsFromString(OLD_GENERATION_FLAG);

let member: KvMember | undefined;

serve<MemberRequest>(async (request) => {
  if (request.kind === 'open') member = await KvMember.open(request);
  else if (member === undefined) throw new Error('the member is not open');
  else return perform(member, request);
  return undefined;
});

async function perform(
  kv: KvMember,
  request: Exclude<MemberRequest, { readonly kind: 'open' }>,
): Promise<unknown> {
  switch (request.kind) {
    case 'status':
      return kv.status();
    case 'replace':
      return kv.replace(request.remove, request.add);
    case 'close':
      await kv.raft.close();
      setTimeout(() => process.exit(0), 50);
      return undefined;
  }
}
