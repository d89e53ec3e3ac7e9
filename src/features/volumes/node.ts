import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { NAMESPACE_LABEL } from '../../model/service-model.ts';
import { describeUse } from './core/data-use.ts';
import { prepareService } from './node/existing-data.ts';
import { openVolumes } from './node/routes.ts';
import { ShareWatch } from './node/share-watch.ts';
import { shareSurvey } from './node/survey.ts';
import { DataGuard } from './storage/data-guard.ts';

export const volumesOnNode: NodeFeature = {
  open(agent) {
    const { config, node, log } = agent;
    const { routes, local, disks, survey } = openVolumes(agent);
    const recent = shareSurvey(survey);
    return {
      routes,
      provides: {
        prepareService: (spec, file) => prepareService(node.manager, spec, survey, file),
        shareVolumes: (id, names) => node.manager.shareVolumes(id, names),
        stacksOfVolume: async (name) =>
          (await survey()).nodes
            .flatMap(({ volumes }) => volumes.filter((one) => one.name === name))
            .flatMap(({ labels }) => labels[NAMESPACE_LABEL] ?? []),
      },
      join(swarm) {
        const { identity } = swarm;
        const shares = new ShareWatch(agent, () => swarm.session.refreshRegistration());
        const self = { id: identity.nodeId, hostname: config.hostname };
        const guard = new DataGuard({ volumes: local, disks, shares, node: self, log });
        return {
          describe: () => shares.value && { shares: shares.value },
          onAssignments: () =>
            shares.seek(swarm.assignments.nodes.flatMap(({ soughtShares = [] }) => soughtShares)),
          close: () => shares.close(),
          async facts({ services, nodes }) {
            const { waitsForData } = await import('./core/volume-rules.ts');
            const isNeeded = services.some(
              ({ stored, tasks, isAdopted }) =>
                stored && (tasks.some(waitsForData) || (isAdopted && nodes.length > 1)),
            );
            return isNeeded ? { volumes: await recent() } : {};
          },
          tasks: {
            describeData(task, { services }) {
              const service =
                task.spec.container.mounts && services.find(({ id }) => id === task.serviceId);
              return describeUse(task, service?.labels ?? task.serviceLabels);
            },
            checkData: (check) => guard.check(check),
            onEnded: (id) => guard.onEnded(id),
            close: () => guard.close(),
          },
        };
      },
    };
  },
};
