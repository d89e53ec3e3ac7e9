import type { AgentParts, SwarmHooks } from '../../../agent/swarm/node-feature.ts';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import type { TableSources } from '../../../agent/swarm/table-publisher.ts';
import { assert } from '../../../base/assert.ts';
import { FlowRecorder } from './flow-recorder.ts';
import { OutsideFlows } from './outside-flows.ts';
import { PolicyRows } from './policy-rows.ts';
import { TaskReach } from './task-reach.ts';

/** Writes the rows that enforce policy on this node, and records its flows. */
export class NodePolicy implements SwarmHooks {
  readonly egress: TaskReach;
  readonly flows: FlowRecorder;
  readonly #swarm: SwarmView<'data'>;

  constructor(
    { config, log }: Pick<AgentParts, 'config' | 'log'>,
    swarm: SwarmView<'applyRows' | 'attachments' | 'data' | 'identity'>,
  ) {
    const { data, attachments } = swarm;
    this.#swarm = swarm;
    this.egress = new TaskReach({
      data,
      apply: () => {
        this.flows.takeOutside();
        return swarm.applyRows();
      },
      assignments: () => swarm.assignments,
    });
    this.flows = new FlowRecorder({
      dataDir: config.dataDir,
      nodeId: swarm.identity.nodeId,
      log,
      take: () => data.call('takeCountedFlows'),
      outside: new OutsideFlows(data),
      mayHaveTraffic: () =>
        data.rows.of('reach').size > 0 ||
        attachments.list().some(({ assigned }) => assigned?.purpose !== 'ingress'),
      networks: () => swarm.assignments.networks,
    });
  }

  readonly followTables = (sources: TableSources) =>
    new PolicyRows(sources, () => {
      // A gateway replaces its rules whenever an endpoint changes, which clears the destinations that they have recorded.
      const gateways = [...this.#swarm.data.rows.of('gateways').values()];
      if (gateways.some(({ reach }) => reach !== undefined)) this.flows.takeOutside();
    });

  onAssignments(): void {
    this.egress.update();
  }

  async report() {
    const { flows } = this;
    const [{ checkUncountedFlows, listCalls, reportGuardedClients, reportRefusedFlows }] =
      await Promise.all([import('./flow-report.ts'), flows.refresh()]);
    return {
      notices: checkUncountedFlows(flows),
      dependencies: listCalls(flows),
      guardedClients: reportGuardedClients(flows, this.#swarm.assignments),
      refusedFlows: reportRefusedFlows(flows, this.#swarm.assignments),
    };
  }

  async facts() {
    const { checkPolicies } = await import('./flow-report.ts');
    return { policyFlaws: checkPolicies(this.#swarm) };
  }

  close(forget: boolean): void {
    this.flows.close(forget);
  }
}

export function findFlowRecorder({ features }: SwarmView<'features'>): FlowRecorder {
  const policy = features.find((one) => one instanceof NodePolicy);
  assert(policy !== undefined, 'policy is among the features of the node');
  return policy.flows;
}
