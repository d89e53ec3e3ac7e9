import { formatDockerWarning } from '../../../model/warnings.ts';
import type { ApiBackend } from '../../core/backend.ts';
import { swarmHeaderOf } from '../../wire/cluster-json.ts';
import { infoJson, versionJson } from '../../wire/system-json.ts';
import { json, plainRoute, type Reply, type Route } from '../call.ts';
import type { EventStreams } from '../events.ts';

export function systemRoutes(backend: ApiBackend, events: EventStreams): Route[] {
  const ping = (): Reply => ({
    kind: 'text',
    type: 'text/plain; charset=utf-8',
    text: 'OK',
    headers: {
      'Builder-Version': '2',
      'Cache-Control': 'no-cache, no-store, must-revalidate',
      Pragma: 'no-cache',
      Swarm: swarmHeaderOf(backend.swarm()),
    },
  });
  return [
    plainRoute('GET', '/_ping', ping),
    plainRoute('HEAD', '/_ping', ping),
    plainRoute('GET', '/version', () =>
      json(versionJson(backend.facts(), `node${process.versions.node}`)),
    ),
    plainRoute('GET', '/info', async (call) => {
      const current = ((await backend.problems?.()) ?? []).map((text) =>
        formatDockerWarning(text, 'status_report'),
      );
      const facts = backend.facts();
      const warnings = [...facts.warnings, ...current];
      return json(infoJson({ ...facts, warnings }, backend.swarm(), call.nowMs, events.count));
    }),
    plainRoute('GET', '/events', (call) => events.reply(call)),
  ];
}
