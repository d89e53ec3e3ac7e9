import { setTimeout as delay } from 'node:timers/promises';
import { printable } from '../base/printable.ts';
import { type EncryptionRequest, listNames } from '../model/encryption.ts';
import type { AgentClient } from './client/agent-client.ts';
import { unfinished } from './error.ts';
import { warn } from './warn.ts';

const PATH = '/shoal/v1/encryption';
/** Longer than the default restart grace, after which a node without an agent counts as down. */
const WAIT_MS_MAX = 90_000;
const POLL_MS = 100;

/** Starts the switch, and waits until all nodes that are up refuse plain datagrams. */
export async function changeEncryption(
  client: AgentClient,
  request: EncryptionRequest,
): Promise<void> {
  let status = await client.call('POST', PATH, request);
  if (!request.required && request.networks.length === 0) return;
  for (const endMs = performance.now() + WAIT_MS_MAX; status.pending.length > 0;) {
    if (performance.now() > endMs)
      throw unfinished(
        `the switch to encryption is not complete, and continues in the background; ${status.pending.join('; ')}`,
      );
    await delay(POLL_MS);
    status = await client.call('GET', PATH);
  }
  if (status.missedBy.length > 0)
    warn(
      `the switch continued without ${printable(listNames('node', status.missedBy))}: a node that is down may send unencrypted traffic, which the others drop, until its agent reaches a manager`,
      'node_pending',
    );
}
