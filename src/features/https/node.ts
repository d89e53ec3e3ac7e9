import type { AgentParts, NodeFeature } from '../../agent/swarm/node-feature.ts';
import type { OwnNode } from '../../agent/swarm/swarm-view.ts';
import { askAgent, json, plainRoute, type Route, readBody, readingRoute } from '../../api/index.ts';
import type { Metrics } from '../../base/io/metrics.ts';
import { declareMetrics } from '../../health/metrics/node/declare.ts';
import { listProbedRoutes } from '../../model/https/http-routes.ts';
import { HttpsManager } from './manager.ts';
import { NodeProxies } from './node/node-proxies.ts';
import { ProxyFiles, removeProxyFiles } from './node/proxy-files.ts';
import { ProxyRequests } from './node/proxy-requests.ts';
import { addRequestMetrics } from './node/request-metrics.ts';
import { ERROR_COUNTS_PATH, errorAnswer, errorQuestion } from './wire/error-counts.ts';
import { REPLAY_PATH, replayRequest, replayResponse } from './wire/replay.ts';

export const httpsOnNode: NodeFeature = {
  open({ config, node, nodes, log, gatherFacts }) {
    let own: ProxyRequests | undefined;
    node.onManager((manager) => {
      manager.feature(HttpsManager).listNatPeers = () =>
        node.active?.paths.list().flatMap((path) => (path.cause === 'nat' ? path.node : [])) ?? [];
      manager.feature(HttpsManager).watchUpdates({
        async countErrors(nodeId, updates) {
          if (nodeId === manager.group.nodeId) return own?.countErrors(updates) ?? [];
          const request = { method: 'POST', path: ERROR_COUNTS_PATH, json: { updates } } as const;
          const answer = await askAgent(nodes.upstream(nodeId), request, errorAnswer);
          return typeof answer === 'string' ? [] : answer.counts;
        },
        async replay(nodeId, targets) {
          if (nodeId === manager.group.nodeId) return own?.replay(targets);
          const request = { method: 'POST', path: REPLAY_PATH, json: targets } as const;
          const response = await askAgent(nodes.upstream(nodeId), request, replayResponse);
          return typeof response === 'string' ? undefined : response.failures;
        },
        async listFailed(nodeId, targets) {
          if (nodeId === manager.group.nodeId) return own?.listFailed(targets.service);
          const request = {
            method: 'POST',
            path: REPLAY_PATH,
            json: { ...targets, listsOnly: true },
          } as const;
          const response = await askAgent(nodes.upstream(nodeId), request, replayResponse);
          return typeof response === 'string' ? undefined : response.requests;
        },
      });
    });
    return {
      routes: [
        ...certificateRoutes(node),
        listingRoute(gatherFacts),
        errorsRoute(() => own),
        replayRoute(() => own),
      ],
      addMetrics(metrics) {
        addCertificateMetrics(metrics, node);
        addRequestMetrics(metrics, () => own);
      },
      beforeScrape: () => own?.findStalls(),
      join(swarm) {
        const proxies = new NodeProxies({
          attachments: swarm.attachments,
          files: new ProxyFiles(config.dataDir),
          log,
          assignments: () => swarm.assignments,
          isConfirmed: () => swarm.session.isConfirmed,
          usable: (networkIds) => swarm.usable(networkIds),
        });
        const requests = new ProxyRequests(() => swarm.assignments, log);
        own = requests;
        return {
          tasks: {
            extendNetworks: (networks) => requests.extend(proxies.extend(networks)),
            adapt: (runtimeTask, task) => proxies.mount(runtimeTask, task),
            lacks: (task) => proxies.lacks(task),
            routedPorts: listProbedRoutes,
          },
          onAssignments() {
            proxies.update();
            requests.update();
          },
          async report() {
            const { reportHttp } = await import('./node/http-facts.ts');
            const recent = await requests.report();
            return {
              ...reportHttp(proxies, swarm),
              outcomes: requests.outcomes.read(performance.now()),
              ...(recent.length > 0 && { requests: recent }),
            };
          },
          async facts() {
            const { gatherCertificates, gatherHttp } = await import('./node/http-facts.ts');
            return { http: gatherHttp(swarm), ...gatherCertificates(swarm) };
          },
          close(forget) {
            proxies.close(forget);
            requests.close();
            own = undefined;
          },
        };
      },
    };
  },
  removeFiles: removeProxyFiles,
};

/** Only managers have samples. */
function addCertificateMetrics(metrics: Metrics, node: OwnNode): void {
  const { gauge } = declareMetrics(metrics, () => node.active?.manager?.feature(HttpsManager));
  for (const [bound, field, help] of [
    ['start', 'notBeforeMs', 'Time from which the certificate of a host name is valid.'],
    ['expiry', 'notAfterMs', 'Time at which the certificate of a host name expires.'],
  ] as const)
    gauge(`shoal_host_certificate_${bound}_timestamp_seconds{host}`, help, ({ certificates }) =>
      certificates
        .list()
        .flatMap(({ name, [field]: atMs }) =>
          atMs === undefined ? [] : [[name, atMs / 1000] as const],
        ),
    );
}

/** The answer is never older than the request, because a client may have changed a route just before. */
const listingRoute = (gatherFacts: AgentParts['gatherFacts']): Route =>
  readingRoute('GET', '/shoal/v1/https/routes', async () => {
    const { listHttpRoutes } = await import('./core/http-rules.ts');
    return json(listHttpRoutes(await gatherFacts()));
  });

const errorsRoute = (own: () => ProxyRequests | undefined): Route =>
  plainRoute('POST', ERROR_COUNTS_PATH, async (call) => {
    const { updates } = readBody(errorQuestion, await call.body());
    return json({ counts: own()?.countErrors(updates) ?? [] });
  });

const replayRoute = (own: () => ProxyRequests | undefined): Route =>
  plainRoute('POST', REPLAY_PATH, async (call) => {
    const targets = readBody(replayRequest, await call.body());
    if (targets.listsOnly) return json({ requests: own()?.listFailed(targets.service) });
    return json({ failures: await own()?.replay(targets) });
  });

function certificateRoutes(node: OwnNode): Route[] {
  const certificates = () => node.manager.feature(HttpsManager).certificates;
  return [
    readingRoute('GET', '/shoal/v1/certificates', () => json(certificates().list())),
    readingRoute('POST', '/shoal/v1/certificates/rotate', async () =>
      json(await certificates().rotate(), 202),
    ),
    readingRoute('POST', '/shoal/v1/certificates/revoke', async (call) =>
      json(await certificates().revoke(call.query.getAll('name'))),
    ),
    readingRoute('POST', '/shoal/v1/certificates/:name/renew', async (call) => {
      await certificates().request(call.param('name'));
      return json({}, 202);
    }),
  ];
}
