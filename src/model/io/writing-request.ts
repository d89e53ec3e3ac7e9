/** Tells the manager whose request it serves, without a parameter in each route and method (ADR 67). */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Actor } from '../history.ts';

export interface WritingRequest {
  readonly actor: Actor;
  /** The history has the request already. */
  isRecorded: boolean;
}

const storage = new AsyncLocalStorage<{ request?: WritingRequest }>();

export const currentRequest = (): WritingRequest | undefined => storage.getStore()?.request;

export async function runAsRequest<Result>(request: WritingRequest, serve: () => Result) {
  const store: { request?: WritingRequest } = { request };
  try {
    return await storage.run(store, serve);
  } finally {
    // Timers and sockets that the request has created keep its store.
    delete store.request;
  }
}
