import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import {
  type Call,
  conflict,
  json,
  longOperation,
  type Reply,
  readBody,
} from '../../../api/index.ts';
import { CHANNELS, DEFAULT_SETTINGS, settingsSchema } from '../../../model/alerts/settings.ts';
import { describeAlerts } from '../core/status.ts';
import { encodeMessage } from '../wire/formats.ts';
import { deliver } from './deliver.ts';
import { findAlerts } from './state.ts';

const notConfigured = () =>
  conflict("alerts are not configured: run 'shoal alert setup --webhook-file FILE'");

export const HANDLERS = {
  status: ({ node }) => json(describeAlerts(findAlerts(node.manager))),

  /** Omitted settings keep their values. */
  async setup({ node: { manager } }, call) {
    const given = readBody(settingsSchema.partial(), await call.body());
    const defaults = { ...DEFAULT_SETTINGS, name: manager.cluster().id.slice(0, 12) };
    const old = findAlerts(manager)?.settings;
    const settings = readBody(settingsSchema, { ...defaults, ...old, ...given });
    if (CHANNELS.every((channel) => settings[channel] === undefined)) throw notConfigured();
    const configuration = { settings, era: manager.group.member.era };
    await manager.group.proposeForCaller({ kind: 'alert_configure', configuration });
    return json(describeAlerts(findAlerts(manager)));
  },

  async disable({ node }) {
    await node.manager.group.proposeForCaller({ kind: 'alert_configure' });
    return json({});
  },

  test({ node, config }) {
    const settings = findAlerts(node.manager)?.settings;
    if (settings === undefined) throw notConfigured();
    const origin = { ...settings, node: config.hostname, atMs: Date.now() };
    const payload = encodeMessage({ firing: [], resolved: [], notice: 'test' }, origin);
    return longOperation(async (signal) => {
      const [webhook, heartbeat] = await Promise.all([
        settings.webhook ? deliver(settings.webhook, payload, signal) : undefined,
        settings.heartbeat ? deliver(settings.heartbeat, undefined, signal) : undefined,
      ]);
      return { webhook: webhook?.error, heartbeat: heartbeat?.error };
    });
  },
} satisfies Record<string, (agent: AgentParts, call: Call) => Reply | Promise<Reply>>;
