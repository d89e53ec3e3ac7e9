import type { Duplex } from 'node:stream';
import {
  type Caller,
  isSameRights,
  SSH_LOGIN_HEADER,
  SSH_LOGIN_PATH,
} from '../../../model/access.ts';
import { type ApiBackend, requireManager } from '../../core/backend.ts';
import { flagOf } from '../../core/parameters.ts';
import { resolveCredential } from '../../core/references.ts';
import {
  readClientCertificate,
  readCredential,
  readPublicKey,
  readSshLogin,
} from '../../wire/credential-requests.ts';
import { conflict } from '../../wire/errors.ts';
import { empty, json, plainRoute, type Route, readingRoute } from '../call.ts';
import { admitCredential } from '../credentials.ts';

/** @param setCaller Sets the caller of a connection's further requests. */
export function credentialRoutes(
  backend: ApiBackend,
  setCaller: (socket: Duplex, caller: () => Caller) => void,
): Route[] {
  const manager = () => requireManager(backend);
  return [
    plainRoute('POST', '/shoal/v1/client-certificate', async (call) => {
      const request = readClientCertificate(await call.body());
      return json(await manager().createCredential(request), 201);
    }),
    readingRoute('POST', '/shoal/v1/credentials', async (call) => {
      const request = readCredential(await call.body(), call.query.get('publicKey'));
      const { name, fingerprint, publicKey } = request;
      const known = manager()
        .credentials()
        .find((one) => fingerprint && one.fingerprint === fingerprint && one.name === name);
      if (known === undefined) return json(await manager().createCredential(request), 201);
      if (!isSameRights(known, request) || known.hasShell !== request.hasShell)
        throw conflict(
          `${name} already has this key with different permissions: run 'shoal access revoke ${known.id}' first`,
        );
      if (publicKey !== undefined && known.publicKey === undefined)
        await manager().storePublicKey(known.id, publicKey);
      return json({ id: known.id });
    }),
    // Unlike a repeated request for the credential, this cannot bring back one that was revoked meanwhile.
    readingRoute('POST', '/shoal/v1/credentials/:id/key', async (call) => {
      await manager().storePublicKey(call.param('id'), readPublicKey(await call.body()));
      return empty(204);
    }),
    readingRoute('GET', '/shoal/v1/credentials', () => json(manager().credentials())),
    readingRoute('DELETE', '/shoal/v1/credentials/:id', async (call) => {
      const id = resolveCredential(call.param('id'), manager().credentials());
      if (manager().credential(id)?.hasShell && !flagOf(call.query, 'uninstalled'))
        throw conflict(
          "this key has shell access, and works until it is removed from authorized_keys: run 'shoal access revoke', which does that first",
        );
      await manager().revokeCredential(id);
      return empty(204);
    }),
    plainRoute('POST', SSH_LOGIN_PATH, ({ caller, query }) => {
      if (caller.via !== 'socket')
        throw conflict(
          "only a new connection to the agent's socket can log in: reconnect, and log in first",
        );
      const { credential: id, user: name, from } = readSshLogin(query);
      return {
        kind: 'raw',
        async serve({ socket }, response) {
          const next =
            id === undefined
              ? (): Caller => ({ ...caller, name, via: 'ssh', from })
              : await admitCredential(socket, { id, kind: 'ssh', from }, () => backend.manager);
          setCaller(socket, next);
          response.writeHead(204, { [SSH_LOGIN_HEADER]: 'done' }).end();
        },
      };
    }),
  ];
}
