/** Gives connections the rights of their credentials, and closes them when those end (ADR 68). */
import type { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { attempt } from '../../base/attempt.ts';
import { ADMIN_RIGHTS, type Caller, type Credential, hasExpired } from '../../model/access.ts';
import type { SwarmManager } from '../core/swarm-manager.ts';
import { ApiError, unavailable } from '../wire/errors.ts';

const CHECK_INTERVAL_MS = 250;
/** A client that is refused from the start has this time to ask, and to read the reason. */
const REFUSAL_MS = 5_000;
const CONFIRM_INTERVAL_MS = 1_000;
/** A manager that no quorum has confirmed for this long may have missed a revocation. An election takes less. */
const UNCONFIRMED_MS_MAX = 5_000;
/** A foreign CA may sign a name of any length. */
const NAME_CHARS_MAX = 256;

/** The credential of a connection is not valid, or no longer. */
export class CredentialRefusal extends ApiError {
  readonly holder: Pick<Caller, 'name' | 'via' | 'credential' | 'from'>;

  constructor(holder: CredentialRefusal['holder'], message: string) {
    super({ code: 'API_FORBIDDEN' }, message);
    this.holder = holder;
  }
}

/** Refuses all requests of a connection, and closes it soon. */
export function refuseConnection(socket: Duplex, error: unknown): () => never {
  setTimeout(() => socket.destroy(), REFUSAL_MS).unref();
  return () => {
    throw error;
  };
}

/** Closes the connection as soon as `caller` throws, and with it all its streams. */
function closeWhenRefused(socket: Duplex, caller: () => Caller): () => Caller {
  try {
    caller();
  } catch (error) {
    return refuseConnection(socket, error);
  }
  const timer = setInterval(() => {
    if (!socket.destroyed && attempt(caller) !== undefined) return;
    clearInterval(timer);
    socket.destroy();
  }, CHECK_INTERVAL_MS).unref();
  return caller;
}

/**
 * Returns the admin who holds a verified certificate that the swarm does not list. TLS checks a certificate only in a
 * full handshake, and neither a resumed session nor an open connection has one.
 */
export function admitUnlisted(
  socket: Socket,
  certificate: X509Certificate,
  isRootTrusted = () => true,
): () => Caller {
  const name = String(certificate.toLegacyObject().subject?.CN ?? '').slice(0, NAME_CHARS_MAX);
  const holder = { name, via: 'certificate', from: socket.remoteAddress ?? '' } as const;
  const expiresAtMs = Date.parse(certificate.validTo);
  return closeWhenRefused(socket, () => {
    if (hasExpired({ expiresAtMs }, Date.now()) || !isRootTrusted())
      throw new CredentialRefusal(
        holder,
        'this certificate has expired, or its CA was replaced: get a new one from an admin of the swarm',
      );
    return { ...ADMIN_RIGHTS, ...holder };
  });
}

/**
 * Returns the caller of a connection whose client has proved that it holds the credential `id`.
 *
 * An admin is served without a quorum too, and an admin's connection outlasts the manager: `recover` and
 * `snapshot restore` need both.
 */
export async function admitCredential(
  socket: Duplex,
  { id, kind, from }: Pick<Credential, 'id' | 'kind'> & Pick<Caller, 'from'>,
  findManager: () => Pick<SwarmManager, 'credential' | 'fresh'> | undefined,
): Promise<() => Caller> {
  let known: Credential | undefined;
  let askedAtMs = 0;
  let confirmedAtMs = Number.NEGATIVE_INFINITY;
  const confirm = async () => {
    const [manager, atMs] = [findManager(), performance.now()];
    askedAtMs = atMs;
    if (manager !== undefined && (await manager.fresh()) === undefined)
      confirmedAtMs = Math.max(confirmedAtMs, atMs);
  };
  const needsQuorum = () => {
    const manager = findManager();
    if (manager !== undefined) known = manager.credential(id);
    return known?.role !== 'admin';
  };
  const isStale = () => performance.now() - confirmedAtMs > UNCONFIRMED_MS_MAX;
  // One read waits less than an election may take.
  for (let reads = 0; reads < 2 && needsQuorum() && isStale(); reads++) await confirm();
  return closeWhenRefused(socket, () => {
    if (needsQuorum()) {
      if (isStale() || findManager() === undefined)
        throw unavailable(
          "only a manager with a quorum can check this credential: try again, or use another manager; if this one is locked or damaged, use a plain ssh login or the node's socket",
        );
      if (performance.now() - askedAtMs > CONFIRM_INTERVAL_MS) void confirm();
    }
    if (known?.kind !== kind || hasExpired(known, Date.now()))
      throw new CredentialRefusal(
        { name: known?.name ?? id, via: kind, credential: id, from },
        `credential ${id} is revoked, expired or unknown: ask an admin for a new one`,
      );
    const { name, role, stacks, grants } = known;
    return { name, role, stacks, grants, via: kind, credential: id, from };
  });
}
