import type * as z from 'zod';
import type { Log } from '../../../agent/host/log.ts';
import { requireSwarm, type SwarmParts } from '../../../agent/swarm/swarm-view.ts';
import type { Reply } from '../../../api/index.ts';
import { AgentError } from '../../../base/error.ts';
import { parseJson } from '../../../base/json.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';
import type { Overviews } from '../../problems/node/overviews.ts';
import {
  captureRequest,
  dockerUserRequest,
  doctorRunRequest,
  type Examination,
  examineRequest,
  probeRequest,
  routeTraceRequest,
  toDoctorForm,
  traceRequest,
  watchRequest,
} from '../index.ts';
import { Capture } from './capture.ts';
import { examineEgress } from './egress.ts';
import { examineDockerUser } from './firewall.ts';
import { runChecks } from './host-checks.ts';
import { type ExaminedParts, examineNode } from './node-checks.ts';
import { answerCheck } from './policy-check.ts';
import { watchPorts } from './port-watch.ts';
import { sendProbes, watchProbes } from './probes.ts';
import { traceRoute } from './route-trace.ts';
import { sendTraceRequest } from './trace-request.ts';
import { listenersOf, watchRequestOf } from './trace-watch.ts';
import { Watches } from './watches.ts';

export interface DiagnoseContext extends ExaminedParts {
  readonly overviews: Pick<Overviews, 'reportNode'>;
  readonly log: Log;
}

const CAPTURES_MAX = 4;

function parse<Value>(schema: z.ZodType<Value>, value: unknown): Value {
  const { data, error } = schema.safeParse(value);
  if (error === undefined) return data;
  const [issue] = error.issues;
  throw invalidRequest(`invalid request: ${issue?.path.join('.')}: ${issue?.message}`);
}

/** This node's part of the commands. `diagnose/wire` has the order of the steps. */
export class Steps {
  readonly #context: DiagnoseContext;
  readonly #watches = new Watches();
  #captures = 0;

  constructor(context: DiagnoseContext) {
    this.#context = context;
  }

  async perform(step: string, body: unknown): Promise<unknown> {
    switch (step) {
      case 'examine':
        return this.#examine(parse(examineRequest, body));
      case 'probe':
        return sendProbes(this.#swarm, parse(probeRequest, body));
      case 'docker-user': {
        const { ports } = parse(dockerUserRequest, body);
        const check = () => examineDockerUser(this.#context.node.describe().nodeAddress, ports);
        return (await runChecks({ 'DOCKER-USER': check })).map(toDoctorForm);
      }
      case 'egress': {
        const swarm = this.#swarm;
        const egress = () => examineEgress(swarm, this.#context.config);
        return (await runChecks({ egress })).map(toDoctorForm);
      }
      case 'watch': {
        const watch = parse(watchRequest, body);
        await this.#watches.start(watch.run, (keep) => watchRequestOf(this.#swarm, watch, keep));
        return listenersOf(this.#swarm, watch.service);
      }
      case 'request':
        return sendTraceRequest(this.#swarm, parse(traceRequest, body));
      case 'route':
        return traceRoute(this.#swarm, parse(routeTraceRequest, body));
      case 'arrivals':
      case 'sightings':
        return this.#watches.finish(parse(doctorRunRequest, body).run);
      default:
        throw invalidRequest(`unknown step '${step}': upgrade this node`);
    }
  }

  checkPolicy(query: URLSearchParams): Reply {
    return answerCheck(this.#swarm.assignments, query);
  }

  capture(text: string): Reply {
    const request = parse(captureRequest, parseJson(text));
    const { network, durationMs } = request;
    const capture = new Capture(this.#swarm, request);
    if (this.#captures >= CAPTURES_MAX)
      throw invalidRequest(`${CAPTURES_MAX} captures are running: stop one first`);
    this.#captures++;
    this.#context.log.info({ network, durationMs }, 'packet capture started');
    return {
      kind: 'stream',
      open: (response, closing) =>
        void capture.serve(response, closing).finally(() => this.#captures--),
    };
  }

  async #examine({ run, omitsNotices }: z.infer<typeof examineRequest>): Promise<Examination> {
    const { node, overviews } = this.#context;
    const [report] = await Promise.all([
      omitsNotices ? undefined : overviews.reportNode(true),
      node.active?.paths.raiseMtus(),
      node.active?.uplinks?.checkTcp(),
      node.active?.uplinks && node.active.data.call('checkUplinks').catch(() => {}),
    ]);
    const examination = await examineNode(this.#context, report?.notices ?? []);
    try {
      const published = examination.network?.published.map(({ port }) => port);
      if (published === undefined) return examination;
      await this.#watches.start(run, async (keep) => {
        const readProbes = watchProbes(this.#swarm, run, keep);
        const ports = keep(await watchPorts(this.#swarm, node.describe().nodeAddress, published));
        return async () => ({ ...readProbes(), ...(await ports.read()) });
      });
      return examination;
    } catch (error) {
      if (!(error instanceof AgentError)) throw error;
      const skipped = toDoctorForm(createProblem('not_checked/no_watch', { error: error.message }));
      return { findings: [...examination.findings, skipped] };
    }
  }

  get #swarm(): SwarmParts {
    return requireSwarm(this.#context.node);
  }
}
