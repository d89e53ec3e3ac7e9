import type { AgentParts, NodeFeature } from '../../agent/swarm/node-feature.js';
import type { OwnNode } from '../../agent/swarm/swarm-view.js';
import { json, type Route, readingRoute } from '../../api/index.js';
import type { Metrics } from '../../base/io/metrics.js';
import { HttpsManager } from './manager.js';
import { listRoutedPorts } from './model/http-routes.js';
import { NodeProxies } from './node/node-proxies.js';
import { ProxyFiles } from './node/proxy-files.js';

export const httpsOnNode: NodeFeature = {
  open: ({ config, node, log, gatherFacts }) => ({
    routes: [...certificateRoutes(node), listingRoute(gatherFacts)],
    addMetrics: (metrics) => addCertificateMetrics(metrics, node),
    join(swarm) {
      const proxies = new NodeProxies({
        attachments: swarm.attachments,
        files: new ProxyFiles(config.dataDir),
        log,
        assignments: () => swarm.assignments,
        isConfirmed: () => swarm.session.isConfirmed,
        usable: (networkIds) => swarm.usable(networkIds),
      });
      return {
        tasks: {
          extendNetworks: (networks) => proxies.extend(networks),
          adapt: (runtimeTask, task) => proxies.mount(runtimeTask, task),
          lacks: (task) => proxies.lacks(task),
          routedPorts: listRoutedPorts,
        },
        onAssignments: () => proxies.update(),
        report: async () => (await import('./node/http-facts.js')).reportHttp(proxies, swarm),
        async facts() {
          const { gatherCertificates, gatherHttp } = await import('./node/http-facts.js');
          return { http: gatherHttp(swarm), certificates: gatherCertificates(swarm) };
        },
        close: (forget) => proxies.close(forget),
      };
    },
  }),
  removeFiles: (dataDir) => new ProxyFiles(dataDir).keep(new Set()),
};

/** Only managers have samples. */
function addCertificateMetrics(metrics: Metrics, node: OwnNode): void {
  const list = () => node.active?.manager?.feature(HttpsManager).certificates.list() ?? [];
  for (const [bound, field, help] of [
    ['start', 'notBeforeMs', 'Time from which the certificate of a host name is valid.'],
    ['expiry', 'notAfterMs', 'Time at which the certificate of a host name expires.'],
  ] as const)
    metrics.add({
      name: `shoal_host_certificate_${bound}_timestamp_seconds`,
      help,
      kind: 'gauge',
      labelNames: ['host'],
      read: () =>
        list().flatMap(({ name: host, [field]: atMs }) =>
          atMs === undefined ? [] : { labels: { host }, value: atMs / 1000 },
        ),
    });
}

/** The answer is never older than the request, because a client may have changed a route just before. */
const listingRoute = (gatherFacts: AgentParts['gatherFacts']): Route =>
  readingRoute('GET', '/shoal/v1/https/routes', async () => {
    const { listHttpRoutes } = await import('./core/http-rules.js');
    return json(listHttpRoutes(await gatherFacts()));
  });

/** Returns the routes of `shoal https`. */
function certificateRoutes(node: OwnNode): Route[] {
  const certificates = () => node.manager.feature(HttpsManager).certificates;
  return [
    readingRoute('GET', '/shoal/v1/certificates', () => json(certificates().list())),
    readingRoute('POST', '/shoal/v1/certificates/rotate', async () =>
      json({ names: await certificates().rotate() }, 202),
    ),
    readingRoute('POST', '/shoal/v1/certificates/:name/renew', async (call) => {
      await certificates().request(call.param('name'));
      return json({}, 202);
    }),
  ];
}
