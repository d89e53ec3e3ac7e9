import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { Backoff } from '../../../base/backoff.ts';
import { newPrng } from '../../../base/io/ids.ts';
import type { Logger } from '../../../base/logger.ts';
import { formatProblem } from '../../../model/problem-texts.ts';
import { SwarmError } from '../../../model/swarm-error.ts';
import { findSkew } from '../../core/clock-skew.ts';
import { digestOf } from '../../transport/certificates.ts';
import { ask, type ConnectOptions, connectTls, describeFailure } from '../../transport/connect.ts';
import { ManagerExpired } from '../../transport/verify-manager.ts';
import type { ControlAddress, NodeRegistration } from '../../wire/model.ts';
import { pemBlocks } from '../../wire/pem.ts';
import { ALPN_CA } from '../../wire/protocol.ts';
import { errorOf } from '../../wire/refusal.ts';
import { type CaReply, type CaRequest, parseCaReply } from '../wire/ca-messages.ts';
import { type JoinToken, parseJoinToken } from '../wire/token.ts';
import { CONVERSATION_MS_MAX } from './ca-service.ts';
import { makeIdentity, type NodeIdentity, type SaveOptions, saveIdentity } from './identity.ts';
import { makeRequest } from './keys.ts';

const CONNECT_MS_MAX = 5_000;
/** Longer than the manager keeps a connection, so that no answer that it sends is missed. */
const ANSWER_MS_MAX = CONVERSATION_MS_MAX + 1_000;
const RETRY_FIRST_MS = 100;
const RETRY_MAX_MS = 2_000;

export interface JoinOptions extends SaveOptions {
  readonly token: string;
  readonly remotes: readonly ControlAddress[];
  readonly node: NodeRegistration;
  readonly dataDir: string;
  readonly log: Logger;
  /** The node's private key, 32 bytes; generated if absent. The same key always gets the same node. */
  readonly seed?: Uint8Array;
  /** Called with the reason of each attempt that is repeated. */
  readonly onRetry?: (reason: string) => void;
  /** Cancels the join, also in the background. */
  readonly signal?: AbortSignal;
}

export interface Joined {
  readonly identity: NodeIdentity;
  readonly managers: readonly ControlAddress[];
}

/**
 * Tries all managers in turn until one responds, and resolves when the identity is saved.
 *
 * @throws SwarmError `SWARM_TOKEN_MALFORMED`, `SWARM_INVALID`, a refusal, or `SWARM_NO_MANAGER` when cancelled.
 */
export async function joinSwarm(options: JoinOptions): Promise<Joined> {
  const token = parseJoinToken(options.token);
  if (token === undefined)
    throw new SwarmError({ code: 'SWARM_TOKEN_MALFORMED' }, 'invalid join token');
  if (options.remotes.length === 0)
    throw new SwarmError({ code: 'SWARM_INVALID' }, 'name at least one manager to join');
  // All attempts use one key: if a response is lost, the managers recognise the node by it.
  const seed = options.seed ?? randomBytes(32);
  const backoff = new Backoff(RETRY_FIRST_MS, RETRY_MAX_MS, newPrng());
  for (let attempt = 0; ; attempt++) {
    const remote = options.remotes[attempt % options.remotes.length] as ControlAddress;
    try {
      const joined = await joinAt(remote, options, token, seed);
      await saveIdentity(options.dataDir, joined.identity, options);
      return joined;
    } catch (error) {
      throwIfCancelled(options.signal);
      if (error instanceof SwarmError && error.code !== 'SWARM_NO_MANAGER') throw error;
      options.log.warn({ remote, err: error }, 'join failed: retrying');
      options.onRetry?.(describeFailure(remote, error));
    }
    await sleep(backoff.take(), undefined, { signal: options.signal }).catch(() => {});
    throwIfCancelled(options.signal);
  }
}

function throwIfCancelled(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true)
    throw new SwarmError({ code: 'SWARM_NO_MANAGER' }, 'the join was cancelled');
}

/** Asks an unverified server for the root CA with this digest. @throws SwarmError SWARM_CA_MISMATCH */
export async function fetchRoot(
  options: ConnectOptions,
  digest: string,
): Promise<{ readonly caPem: string; readonly first: CaReply }> {
  const first = await exchange(await connectTls(options), { kind: 'ca_get' }, options.signal);
  const offered = first.kind === 'ca' ? pemBlocks(first.caPem) : [];
  // During a rotation there are two root CAs; trust only the one that the token names.
  const caPem = offered.find((pem) => digestOf(pem) === digest);
  if (caPem === undefined)
    throw new SwarmError(
      { code: 'SWARM_CA_MISMATCH', expected: digest },
      `remote CA does not match fingerprint. Expected: ${digest}`,
    );
  return { caPem, first };
}

/** Sends the token only to a manager verified with the root CA that the token names. */
async function joinAt(
  remote: ControlAddress,
  options: JoinOptions,
  token: JoinToken,
  seed: Uint8Array,
): Promise<Joined> {
  const signal = options.signal === undefined ? {} : { signal: options.signal };
  const common = { remote, alpn: ALPN_CA, timeoutMs: CONNECT_MS_MAX, ...signal };
  const { caPem, first } = await fetchRoot(common, token.caDigest);
  const request: CaRequest = {
    kind: 'join',
    token: options.token.trim(),
    request: makeRequest(seed, token.caDigest),
    registration: options.node,
  };
  const socket = await connectTls({ ...common, caPem }).catch((error) => {
    if (!(error instanceof ManagerExpired)) throw error;
    // The time is not authenticated, so it only explains the refusal.
    const skew = 'nowMs' in first ? findSkew(Date.now() - first.nowMs) : undefined;
    if (skew === undefined) throw error;
    const message = `the manager's certificate appears expired, because ${formatProblem(skew)}`;
    throw new SwarmError({ code: 'SWARM_INVALID' }, message);
  });
  return accept(await exchange(socket, request, options.signal), seed);
}

/**
 * Renews the certificate for the same key and saves it, with the node's current role and the current root CAs.
 * @throws SwarmError a refusal; other errors if the manager could not be reached.
 */
export async function renewIdentity(
  identity: NodeIdentity,
  remote: ControlAddress,
  dataDir: string,
  options: SaveOptions = {},
): Promise<NodeIdentity> {
  const { caPem, seed } = identity;
  const socket = await connectTls({
    ...identity,
    remote,
    alpn: ALPN_CA,
    timeoutMs: CONNECT_MS_MAX,
  });
  const request = makeRequest(seed, digestOf(caPem) ?? '');
  const reply = await exchange(socket, { kind: 'renew', request });
  const renewed = accept(reply, seed).identity;
  if (renewed.nodeId !== identity.nodeId || renewed.clusterId !== identity.clusterId)
    throw new Error('the certificate is for a different node');
  await saveIdentity(dataDir, renewed, options);
  return renewed;
}

async function exchange(socket: TLSSocket, request: CaRequest, signal?: AbortSignal) {
  const reply = parseCaReply(await ask(socket, request, ANSWER_MS_MAX, signal));
  if (reply === undefined) throw new Error('invalid response from the manager');
  if (reply.kind === 'refused') throw errorOf(reply.refusal);
  return reply;
}

/**
 * Trusts the root CAs in the reply: the connection was verified with a trusted root CA, and managers have the
 * CA's key.
 */
function accept(reply: CaReply, seed: Uint8Array): Joined {
  const identity =
    reply.kind === 'certificate' ? makeIdentity(seed, reply.certPem, reply.caPem) : undefined;
  if (reply.kind !== 'certificate' || identity === undefined)
    throw new Error('the response has no valid certificate');
  return { identity, managers: reply.managers };
}
