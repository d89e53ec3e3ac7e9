import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { listNamedDevices } from '../../model/devices.ts';
import { isTerminal } from '../../model/service-model.ts';
import { DeviceWatch } from './node/node-devices.ts';
import { withDevices } from './node/task-devices.ts';

export const devicesOnNode: NodeFeature = {
  open: ({ config: { cdiFolders }, log }) => ({
    join(swarm) {
      const onChange = () => swarm.session.refreshRegistration();
      const devices = new DeviceWatch({ cdiFolders, log, onChange });
      // A task with an older spec may need a device that no service names any more.
      const watch = () => {
        const { cluster, tasks } = swarm.assignments;
        const specs = tasks
          .filter(({ status }) => !isTerminal(status.state))
          .map(({ spec }) => spec);
        return devices.setNames([...(cluster.devices ?? []), ...listNamedDevices(specs)]);
      };
      return {
        tasks: { adapt: (runtimeTask, task) => withDevices(runtimeTask, task, devices) },
        onAssignments: () => void watch(),
        beforeTasks: watch,
        describe: () => devices.value && { devices: devices.value },
        warnings: () => devices.problems(),
        close: () => devices.close(),
      };
    },
  }),
};
