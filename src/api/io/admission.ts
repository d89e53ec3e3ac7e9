import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { ADMIN_RIGHTS, type Caller } from '../../model/access.js';
import { ApiError } from '../wire/errors.js';
import type { Route } from './call.js';

/** The decision about one request or upgrade. */
export interface Admission {
  readonly caller: Caller;
  readonly request: IncomingMessage;
  readonly route: Route | undefined;
  /** The error that the client gets. It is absent if the request is served. */
  readonly refusal?: unknown;
}

/** Returns the caller of a connection without a credential: whoever can open it is root on this host. */
export function adminCaller({ remoteAddress }: Socket): Caller {
  const via = remoteAddress === undefined ? 'socket' : 'tcp';
  return { ...ADMIN_RIGHTS, name: '', via, from: remoteAddress ?? '' };
}

/** @throws ApiError API_FORBIDDEN */
export function authorize({ role }: Caller): void {
  if (role !== 'admin')
    throw new ApiError({ code: 'API_FORBIDDEN' }, `the role ${role} may not do this`);
}
