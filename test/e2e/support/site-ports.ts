import { echoService } from './floating.ts';
import type { TestLab } from './lab.ts';

/** Creates a service, named after its site, that answers with that name on port 7000 over TCP and UDP. */
export function createAtSite(lab: TestLab, site: string, ...more: readonly string[]) {
  const flags = ['--label', `shoal.site=site=${site}`, '--constraint', `node.labels.site==${site}`];
  return lab.dockerMust('node1', ...echoService(site, undefined, ...flags, ...more));
}

export const moveToSite = (lab: TestLab, node: string, site: string) =>
  lab.dockerMust('node1', 'node', 'update', '--label-add', `site=${site}`, node);

export const isListening = async (lab: TestLab, node: string) =>
  (await lab.on(node, 'ss', '-Hltun', 'sport', '7000')).trim() !== '';
