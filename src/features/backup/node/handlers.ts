import * as z from 'zod';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import {
  type Call,
  conflict,
  json,
  longOperation,
  PEER_HEADER,
  type Reply,
  readBody,
} from '../../../api/index.ts';
import { OperationQueue } from '../../../base/io/operation-queue.ts';
import {
  CONFIRM_REBUILD,
  DEFAULT_SETTINGS,
  nodeAccessSchema,
  settingsSchema,
} from '../../../model/backup/settings.ts';
import { HOLD_MS_MAX } from '../core/hold-watch.ts';
import { describeBackups } from '../core/status.ts';
import { Repository } from '../restic/repository.ts';
import { withRelay } from '../transit/relay.ts';
import { serveTransit } from '../transit/server.ts';
import { barrierRequest, replicaRequest } from '../wire/requests.ts';
import { findBarriers, withBarriers } from './barriers.ts';
import { saveReplica } from './save-replica.ts';
import { setUp } from './setup.ts';
import { findBackups, holdBackups, isUnconfirmed, requireBackups } from './state.ts';

const holdRequest = z.object({
  ms: z.int().min(0).max(HOLD_MS_MAX),
});

/** A new leader's request waits until the node has cleaned up after the previous leader's. */
const saves = new OperationQueue();

export const HANDLERS = {
  status: ({ node: { manager } }) =>
    json(describeBackups(manager, findBackups(manager), Date.now())),

  /** Omitted settings keep their values. */
  async setup(agent, call) {
    const given = readBody(settingsSchema.partial(), await call.body());
    const old = (given.access ? findBackups : requireBackups)(agent.node.manager);
    const settings = readBody(settingsSchema, { ...DEFAULT_SETTINGS, ...old?.settings, ...given });
    return longOperation((signal) => setUp(agent, settings, signal));
  },

  async disable({ node }) {
    await node.manager.group.proposeForCaller({ kind: 'backup_configure' });
    return json({});
  },

  /** The requested run has a number above `after`. */
  async run({ node: { manager } }) {
    requireBackups(manager);
    if (isUnconfirmed(manager))
      throw conflict(
        `this swarm was rebuilt, and does not write to the repository yet: ${CONFIRM_REBUILD}`,
      );
    const event = { type: 'request', era: manager.group.member.era } as const;
    const { id } = await manager.group.propose({ kind: 'backup_event', event });
    return json({ after: Number(id) });
  },

  async hold({ node }, call) {
    await holdBackups(node.manager, readBody(holdRequest, await call.body()).ms);
    return json({});
  },

  list(agent) {
    const { manager } = agent.node;
    const { access } = requireBackups(manager).settings;
    return longOperation(async (signal) => {
      const all = await new Repository(agent, access, signal).list();
      return { backups: all.filter(({ swarm }) => swarm === manager.cluster().id) };
    });
  },

  async probe(agent, call) {
    const access = readBody(nodeAccessSchema, await call.body());
    return longOperation(async (signal) => ({
      id: await new Repository(agent, access, signal).probe(),
    }));
  },

  async replica(agent, call) {
    const request = readBody(replicaRequest, await call.body());
    const { token, item } = request;
    return longOperation((signal) => {
      const save = () =>
        withRelay(agent.nodes, request.access, (access) =>
          saveReplica(agent, { ...request, access }, signal),
        );
      // The members of a joint copy wait for each other, so they must overlap.
      return withBarriers(token, () => saves.run(save, token && item));
    });
  },

  async barrier(_, call) {
    const { token, barrier } = readBody(barrierRequest, await call.body());
    return longOperation(async (signal) => ({
      hasWaited: await (await findBarriers(token, signal)).advance(barrier, signal),
    }));
  },

  transit: (_, call) => ({
    kind: 'raw',
    serve: (request, response) =>
      serveTransit(call.header(PEER_HEADER), call.query, request, response),
  }),
} satisfies Record<string, (agent: AgentParts, call: Call) => Reply | Promise<Reply>>;
