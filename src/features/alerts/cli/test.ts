import { compareNames } from '../../../base/compare-names.ts';
import { errorMessage } from '../../../base/error.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { refusedWith } from '../../../cli/error.ts';
import { formatTable } from '../../../cli/output.ts';
import { CHANNELS } from '../../../model/alerts/settings.ts';
import type { DeliveryErrors } from '../../../model/alerts/state.ts';
import { readOutcome } from '../../../model/operation-outcome.ts';

async function testFrom(client: AgentClient, nodeId: string): Promise<Partial<DeliveryErrors>> {
  const outcome = await client
    .call('POST', `/shoal/v1/nodes/${nodeId}/alerts/test`)
    .catch((error) => ({ error: errorMessage(error) }));
  const { result, error = 'the connection to the agent was lost' } =
    readOutcome<Partial<DeliveryErrors>>(outcome);
  return result ?? { webhook: error, heartbeat: error };
}

/** Any manager can become the leader, so each one must reach the receivers. They take turns, for receivers with rate limits. */
export async function testAlerts(client: AgentClient): Promise<void> {
  const status = await client.call('GET', '/shoal/v1/alerts');
  const channels = CHANNELS.filter((channel) => status[channel].isConfigured);
  if (channels.length === 0)
    throw refusedWith(
      409,
      "alerts are not configured: run 'shoal alert setup --webhook-file FILE'",
    );
  const managers = (await client.get('/nodes'))
    .filter(({ ManagerStatus }) => ManagerStatus)
    .map(({ ID, Description }) => ({ id: ID, name: Description.Hostname ?? ID }))
    .sort((a, b) => compareNames(a.name, b.name));
  const rows: string[][] = [];
  let hasFailed = false;
  for (const { id, name } of managers) {
    const errors = await testFrom(client, id);
    for (const channel of channels) {
      const error = errors[channel] ?? 'the manager has outdated settings';
      hasFailed ||= error !== '';
      rows.push([name, channel, error ? `failed: ${error}` : 'delivered']);
    }
  }
  process.stdout.write(`${formatTable(['MANAGER', 'TARGET', 'RESULT'], rows)}\n`);
  if (hasFailed)
    throw refusedWith(
      502,
      'some requests failed: check the URL, the format, and that each manager can reach the receiver',
    );
}
