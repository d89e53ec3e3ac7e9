/** Writes the limits that the code exports into their rows of the manual's page of limits. */

import { EVENTS_KEPT_MAX } from '../../src/api/io/events.ts';
import { BODY_BYTES_MAX } from '../../src/api/io/http.ts';
import { CREDENTIALS_MAX } from '../../src/control/store/core/decide-credential.ts';
import { NETWORKS_MAX } from '../../src/control/store/core/decide-network.ts';
import { NODES_MAX } from '../../src/control/store/core/decide-node.ts';
import { ATTACHMENTS_PER_NODE_MAX, TASKS_MAX } from '../../src/control/store/core/limits.ts';
import { VIPS_MAX } from '../../src/dataplane/overlay/core/tables.ts';
import { CLIENT_TUNNEL, REQUEST_TUNNEL } from '../../src/gossip/io/tunnel.ts';
import { PREFERENCES_MAX } from '../../src/model/constraint.ts';
import { NAMED_DEVICES_MAX } from '../../src/model/device-values.ts';
import { SWARM_ADDRESSES_MAX } from '../../src/model/floating-addresses.ts';
import { RULES_MAX } from '../../src/model/policy-rules.ts';
import { NODE_TASKS_MAX, PUBLISHED_PORTS_MAX } from '../../src/model/service-model.ts';

/** The key is the first cell of the row. */
const FIGURES: Readonly<Record<string, number>> = {
  nodes: NODES_MAX,
  'replicas of all services, with the completions of jobs': TASKS_MAX,
  networks: NETWORKS_MAX,
  'floating addresses': SWARM_ADDRESSES_MAX,
  'devices that services name': NAMED_DEVICES_MAX,
  'ssh keys and client certificates': CREDENTIALS_MAX,
  'placement preferences': PREFERENCES_MAX,
  'rules in one label of network policy': RULES_MAX,
  tasks: NODE_TASKS_MAX,
  'published ports, in both modes': PUBLISHED_PORTS_MAX,
  'attachments, with those of tasks': ATTACHMENTS_PER_NODE_MAX,
  'virtual IPs that it knows': VIPS_MAX,
  "bytes of a request's body": BODY_BYTES_MAX,
  'streams and requests that it forwards for clients': CLIENT_TUNNEL.perMemberMax,
  'its own requests and transfers': REQUEST_TUNNEL.perMemberMax,
  'events that `docker events` replays': EVENTS_KEPT_MAX,
};

export function updateLimits(page: string): string {
  const lines = page.split('\n');
  for (const [what, figure] of Object.entries(FIGURES)) {
    const row = lines.findIndex((line) => line.startsWith(`| ${what} |`));
    if (row < 0) throw new Error(`the page of limits must have a row '${what}'`);
    lines[row] = `| ${what} | ${figure.toLocaleString('en-US')} |`;
  }
  return lines.join('\n');
}
